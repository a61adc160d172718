"""How each command that changes something knows that it has succeeded.

A command exits with 0 only if the cluster is in the state that was asked for. Before you add a row,
consider errors of single items, work that somebody else cancels, brokers that are down, lost
responses, and lists that the user's rights shorten.
"""

import typer

from ottla.cli.main import build_app

CONTROLLER = "the controller responds after the commit; an error of any item fails the command"
COORDINATOR = "the coordinator responds after the commit; an error of any item fails the command"
CONFIRMED = "the controller names the brokers that have not applied the change"
ARCHIVE = "the archive's coordinator responds after it has written to the store"
EACH_BROKER = "each registered broker responds; one that is down fails the command"
SWITCH = "the broker reports the switch for all topics; any obstacle fails the command"
REGISTRY = "the registry responds after it has written to its topic"
FILES = "it writes only local files; an error of the disk fails the command"
MOVES = "it reads the replicas back when the moves have ended"
GOAL = "it waits until the metadata has the goal as reached"

CHANGING = {
    "up": "it waits until the nodes are ready",
    "kill": "it waits until the process has ended, and fails for a node that runs elsewhere",
    "restart": "it waits until the nodes are ready",
    "test-cluster": "it waits until the nodes are ready",
    "down": "it waits until the processes have ended, and fails for a node that runs elsewhere",
    "produce": "every record is acknowledged, unless --acks is 0; an interrupted file fails",
    "consume": f"with a group: {COORDINATOR}",
    "run": "the exit code reports how the application ended",
    "apply": "each step has the cluster's response; it waits until its goals are reached",
    "restore": "it waits until each topic is finished, or is released and has kept its id",
    "topic create": f"{CONTROLLER}; after a lost response, it compares the topic",
    "topic add-partitions": CONTROLLER,
    "topic delete": CONTROLLER,
    "topic delete-records": "each leader responds when its live replicas have deleted the records",
    "topic undelete": "it compares the topic id, and reads the offsets of every partition",
    "group reset-offsets": f"{COORDINATOR}; --all-topics fails if rights hide a topic",
    "group delete-offsets": COORDINATOR,
    "group delete": COORDINATOR,
    "txn abort": "the leader confirms the marker; it fails if rights hide the transactional id",
    "dlt retry": "records and progress commit in one transaction; an unsendable letter fails",
    "dlt purge": "each leader responds when its live replicas have deleted the letters",
    "schema register": REGISTRY,
    "schema delete": REGISTRY,
    "deploy init": FILES,
    "deploy add": FILES,
    "deploy resize": FILES,
    "deploy replace": FILES,
    "deploy remove": FILES,
    "deploy update": FILES,
    "deploy install": "it reads back the files, the service and the health of each broker",
    "deploy uninstall": "the service manager reports the result on this machine",
    "backup create": ARCHIVE,
    "backup forget": ARCHIVE,
    "backup prune": ARCHIVE,
    "backup undelete": ARCHIVE,
    "backup take-over": ARCHIVE,
    "backup retire": ARCHIVE,
    "backup repair": ARCHIVE,
    "backup release": f"the broker chooses among all topics; {CONTROLLER}",
    "mirror create": CONTROLLER,
    "mirror update": CONTROLLER,
    "mirror pause": CONTROLLER,
    "mirror resume": f"{CONTROLLER}; 'mirror status' reports whether a topic stops again",
    "mirror delete": CONTROLLER,
    "mirror promote": SWITCH,
    "mirror failover": SWITCH,
    "mirror reverse": SWITCH,
    "config set": CONTROLLER,
    "config unset": CONTROLLER,
    "quota set": CONTROLLER,
    "quota unset": CONTROLLER,
    "user add": CONTROLLER,
    "user remove": CONTROLLER,
    "user password": CONTROLLER,
    "user join": CONFIRMED,
    "user leave": CONFIRMED,
    "user cut-off": CONFIRMED,
    "user readmit": CONFIRMED,
    "acl allow": CONTROLLER,
    "acl deny": CONTROLLER,
    "acl remove": CONTROLLER,
    "broker drain": GOAL,
    "broker fill": GOAL,
    "broker remove": GOAL,
    "reassign rebalance": GOAL,
    "reassign give-up": "it reads back that the broker has none of the replicas",
    "broker demote": CONTROLLER,
    "broker promote": CONTROLLER,
    "broker unregister": CONTROLLER,
    "broker serve-reads": "the broker responds after the change, or refuses it",
    "reassign apply": MOVES,
    "reassign cancel": f"{CONTROLLER}; it fails if a move has begun again",
    "reassign disks": "the broker responds after it has stored the request; a refusal fails it",
    "healing pause": CONTROLLER,
    "healing resume": CONTROLLER,
    "scrub start": "it waits for every broker; damage, a stop or an absent broker fails it",
    "scrub stop": EACH_BROKER,
    "scrub reset-count": EACH_BROKER,
    "scrub give-up": "the broker responds with the ranges that it has given up",
    "clock confirm": "it reads the cluster's time back",
    "leader elect": CONTROLLER,
    "quorum add-voter": f"{CONTROLLER}; after a lost response, it reads the voters",
    "quorum remove-voter": f"{CONTROLLER}; after a lost response, it reads the voters",
    "upgrade finalize": CONTROLLER,
    "certs create": FILES,
    "certs renew": FILES,
    "certs revoke": FILES,
    "log replay": "every record is acknowledged; an unreadable batch fails the command",
    "recover brokers": FILES,
    "recover controller": FILES,
    "recover export": FILES,
}
READING_VERBS = {"list", "describe", "show", "status", "verify"}
READING = {
    *("audit", "top"),
    *("logs", "doctor", "console", "export", "txn producers", "txn find-hanging"),
    "group export-offsets",
    *("schema check", "acl test", "broker ok-to-stop", "reassign plan", "log dump"),
}


def commands_of(group, *path):
    for name in group.list_commands(None):
        command = group.get_command(None, name)
        if hasattr(command, "list_commands"):
            yield from commands_of(command, *path, name)
        else:
            yield " ".join([*path, name]), command


def test_every_changing_command_states_how_it_knows_its_result():
    changing = {
        name
        for name, command in commands_of(typer.main.get_command(build_app()))
        if not (name in READING or name.split()[-1] in READING_VERBS)
        or any("--execute" in one.opts for one in command.params)
    }
    assert changing == CHANGING.keys()
