"""Everyday commands of kcat, rpk, Kafka's scripts and Docker, typed after `ottla`.

Each case is a line as typed, and a line with what Ottla makes of it:

    runs      Ottla names this command, and runs it
    hint      Ottla shows this equivalent, and changes nothing; see `equivalents` for the proof
    closest   Ottla explains a difference, and shows this command

The cases of `ON_A_CLUSTER` build on each other. A third line has what the command prints, with the
input after "<" if it needs one. BROKERS stands for the cluster's address.
"""

from __future__ import annotations

import shlex
from dataclasses import dataclass

from tests.support.client.command_line import Outcome

_ON_A_CLUSTER = r"""
kafka-topics.sh --bootstrap-server BROKERS --create --topic events --partitions 1
hint topic create events --bootstrap BROKERS --partitions 1
Created topic events: 1 partition

rpk topic create audit -p 2 -r 1 -c cleanup.policy=compact
closest topic create audit --partitions 2 --replication-factor 1 --config cleanup.policy=compact
Created topic audit: 2 partitions

topic --list --bootstrap-server BROKERS
runs topic list --bootstrap BROKERS --names
audit\nevents\n

topic describe --topic audit
runs topic describe audit
cleanup.policy=compact

kcat -P -t events -K: -z snappy
closest produce events --key-separator : --compression snappy --partitioner consistent_random
2 records sent<a:1\nb:2

topic produce events -k alice -H source:shop
closest produce events --key alice --header source=shop --compression snappy
1 record sent<alice pays

kafka-console-producer.sh --topic events --property parse.key=true --property key.separator=,
closest produce events --key-separator ,
1 record sent<d,4

-b BROKERS -C -t events -e -f '%o %k=%s %h\n'
runs consume events --bootstrap BROKERS --to-end --format '%o %k=%s %h\n' --isolation read_committed
0 a=1 \n1 b=2 \n2 alice=alice pays source=shop\n3 d=4 \n

kcat -C -t events -p 0 -o -2 -e -K:
runs consume events --partition 0 --from -2 --to-end --isolation read_committed --format '%k:%s\n'
alice:alice pays\nd:4\n

kcat -Cqt events -c1 -J
runs consume events --max-messages 1 --json --from-beginning --isolation read_committed
"value": "1"

topic consume events -n 1
runs consume events --max-messages 1 --from-beginning --json
"key": "a"

rpk topic consume -r '^ev' -o 1:3 -f '%t %v{hex}\n'
runs consume --from 1 --until 3 --format '%t %v{hex}\n' --pattern 'ev.*'
events 32\nevents 616c6963652070617973\n

kafka-console-consumer --topic events --from-beginning --max-messages 2 --property print.key=true
runs consume events --from-beginning --max-messages 2 --format '%k\t%s\n'
a\t1\nb\t2\n

consume --topic events --partition 0 --offset 3 --timeout-ms 1500
runs consume events --partition 0 --offset 3 --timeout 1500ms
4\n

topic consume events audit -g billing -n 4 -f '%v;'
closest consume events audit --group billing --max-messages 4 --format '%v;' --from-beginning
1;2;alice pays;4;

kafka-consumer-groups.sh --bootstrap-server BROKERS --list
runs group list --bootstrap BROKERS --names
billing\n

kafka-consumer-groups.sh --reset-offsets --group billing --topic events --shift-by -1 --execute
hint group reset-offsets billing --topic events --shift-by -1 --execute
events

kcat -G billing events -e
closest consume events --group billing --to-end --isolation read_committed
4\n

group seek billing --to start
closest group reset-offsets billing --to-earliest --all-topics --execute
events

group --describe --group billing --members
runs group describe billing
billing

kafka-consumer-groups.sh --delete-offsets --topic events --group billing
hint group delete-offsets billing events --execute
events

kafka-topics.sh --alter --topic events --partitions 3
hint topic add-partitions events --total 3
has 3 partitions

topic add-partitions events -n 1
closest topic add-partitions events --add 1
has 4 partitions

topic alter-config events --set retention.ms=86400000
closest config set retention.ms=86400000 --topic events
retention.ms

configs --alter --topic events --add-config cleanup.policy=[compact,delete]
closest config set cleanup.policy=compact,delete --topic events
cleanup.policy

configs --alter --entity-type topics --entity-name events --delete-config retention.ms,segment.ms
closest config unset retention.ms segment.ms --topic events
retention.ms

kafka-configs.sh --describe --entity-type topics --entity-name events
runs config describe --topic events
compact,delete

configs --alter --add-config producer_byte_rate=1024 --entity-type clients --entity-name reports
closest quota set producer_byte_rate=1024 --client reports
reports

topic trim-prefix events -o 2 -p 0 --no-confirm
closest topic delete-records events --before 2 --partition 0 --yes
events

kcat -Q -t events:0:1000000000000
runs consume events --partition 0 --from 1000000000000 --to-end --max-messages 1 --format '%o\n'
2\n

kcat -L -b BROKERS
runs status --bootstrap BROKERS
events

cluster info -X brokers=BROKERS
runs status --bootstrap BROKERS
audit

kafka-metadata-quorum.sh --bootstrap-server BROKERS describe --status
runs quorum describe --bootstrap BROKERS
eader

--bootstrap-server BROKERS --delete --topic audit
closest topic delete audit --bootstrap BROKERS
audit

topic ls --quiet
runs topic list --names
events\n
"""

_OTHERS = r"""
up -d --secure
closest up --detach --secure

docker compose up -d
closest up --detach

compose up -d kafka
closest up --detach

up -p 9092:9092 --wait
closest up --port 9092 --detach

container start -n 3
closest up --brokers 3

down -v
closest down --delete

docker compose down --volumes --dry-run
closest down

docker compose down -v prometheus
closest down

log -f
runs logs --follow

logs --tail 10 1
runs logs 1 --lines 10

ps
runs status

cluster health
runs doctor

topic alter orders
closest config set KEY=VALUE --topic orders --dry-run

topic alter orders --partitions 6
closest topic add-partitions orders --total 6

topic alter-config orders -d retention.ms
closest config unset retention.ms --topic orders

topic list --command-config admin.properties
closest topic list

topic list --format json
runs topic list --json

topic delete -r 'a.*'
closest topic delete 'a.*' --dry-run

topic create orders -d --replicas 3
closest topic create orders --dry-run --replication-factor 3

kafka-topics.sh --describe
runs topic list

kafka-topics.sh --describe --under-replicated-partitions
closest topic list

kafka-topics.sh --zookeeper localhost:2181 --list
closest topic list --names

bin/kafka-topics.sh --create --help
runs topic create --help

--cluster staging topic consume orders -o end
runs --cluster staging consume orders --from end --json

rpk --brokers a:1 topic consume orders -n 0 -o @-48h:-24h
runs consume orders --bootstrap a:1 --from -48h --until -24h --json

kafka-consumer-groups.sh --reset-offsets --group billing --all-topics --to-current --export
closest group export-offsets billing

kafka-consumer-groups.sh --reset-offsets --group billing --all-topics --to-latest --export
closest group reset-offsets billing --all-topics --to-latest --export

kafka-consumer-groups.sh --reset-offsets --group billing --from-file saved.csv --execute
closest group reset-offsets billing --from-file saved.csv --execute

topic consume orders -o :end --read-committed
runs consume orders --to-end --isolation read_committed --json

topic consume orders -p 0,1
closest consume orders --from-beginning --json

topic consume orders -f '%T %t\n'
closest consume orders --from-beginning --json

topic produce orders -f '%k %v\n'
closest produce orders --key-separator ' ' --compression snappy

consume orders -K:
runs consume orders --format '%k:%s\n'

consume orders -o beginning -f '%k %s\n'
runs consume orders --from-beginning --format '%k %s\n'

consume '^shop-'
runs consume --pattern 'shop-.*'

kcat -C -t orders -o s@1568276612443 -o e@1568276617901
runs consume orders --from 1568276612443 --until 1568276617901 --isolation read_committed

kcat -C -t orders -O -K % -D ''
runs consume orders --from-beginning --isolation read_committed --format %o%%%k%%%s

kcat -C -t orders -s value=avro -r http://host:8081
runs consume orders --decode --registry http://host:8081 --from-beginning --isolation read_committed

kcat -G billing orders -o beginning
closest consume orders --group billing --isolation read_committed

kcat -P -t files -p 0 picture.png
closest produce files --partition 0 --file picture.png --whole

kcat -P -t orders -K: -X topic.partitioner=murmur2_random
closest produce orders --key-separator : --partitioner murmur2_random

kcat -P -t orders -k alice -p 2
closest produce orders --key alice --partition 2

kcat -C -t orders -e -X isolation.level=read_uncommitted
runs consume orders --to-end --isolation read_uncommitted

kcat -P -t orders -l lines.txt
closest produce orders --file lines.txt

kcat -P -t orders -k alice -X transactional.id=one
closest produce orders --key alice --transactional-id one --partitioner consistent_random

kcat -P -t orders -Z -K:
closest produce orders --key-separator : --partitioner consistent_random

kcat -b a:1 -t orders
closest consume orders --bootstrap a:1 --from-beginning --isolation read_committed

kcat -L -t orders -J
runs topic describe orders --json

--bootstrap-server a:1 --topic orders --from-beginning
runs consume orders --bootstrap a:1 --from-beginning

console-consumer --include 'shop-.*' --isolation-level read_committed
runs consume --pattern 'shop-.*' --isolation read_committed

kafka-get-offsets.sh --topic orders --time -1
runs topic describe orders

kafka-consumer-groups.sh --delete --group a --group b
hint group delete a b --execute

kafka-consumer-groups.sh --describe --all-groups
runs group list

kafka-configs.sh --alter --entity-type brokers --entity-default --add-config a=1,b=2
closest config set a=1 b=2 --all-brokers

configs --describe --entity-type users --entity-name a --entity-type clients --entity-default
runs quota describe --user a --any-client

kafka-acls.sh --add --allow-principal User:Bob --operation Read --operation AlterConfigs --topic t
hint acl allow User:Bob read,alter-configs topic:t

kafka-acls.sh --add --allow-principal User:Bob --consumer --topic t --group g
hint acl allow User:Bob consume topic:t group:g

kafka-acls.sh --add --allow-principal 'User:*' --deny-principal User:Eve --operation Read --topic t
hint acl allow 'User:*' read topic:t

kafka-acls.sh --list --topic t
runs acl list --resource topic:t

security acl create --allow-principal bob --operation all --cluster
closest acl allow User:bob all cluster

rpk acl create --allow-principal bob --topic t
closest acl allow User:bob OPERATION topic:t --dry-run

rpk acl delete --allow-principal '' --topic t
closest acl remove User: any topic:t --allow

rpk acl delete --allow-host 10.0.0.1 --topic t
closest acl remove any any topic:t --allow --host 10.0.0.1 --dry-run

rpk acl list --deny-principal eve
runs acl list --principal User:eve --deny

rpk security acl list --allow-principal bob --topic t
runs acl list --principal User:bob --allow --resource topic:t

rpk acl delete --allow-principal eve --topic t -d
closest acl remove User:eve any topic:t --dry-run --allow

rpk acl delete --allow-principal eve --registry-subject s --no-confirm
closest acl remove User:eve any --allow --dry-run

kafka-acls.sh --remove --force --deny-principal User:Eve --topic t
hint acl remove User:Eve all topic:t --deny --host '*'

kafka-acls.sh --add --allow-principal User:Bob --topic '*' --resource-pattern-type prefixed
closest acl allow User:Bob all topic:PREFIX --prefix --dry-run

kafka-acls --add --allow-principal User:Bob --cluster --topic t --resource-pattern-type prefixed
closest acl allow User:Bob all topic:t --prefix --dry-run

rpk group offset-delete -t orders:0,1 billing
closest group delete-offsets billing orders:0,1 --execute

kafka-leader-election.sh --election-type unclean --path-to-json-file one.json
closest leader elect --unclean --dry-run

kafka-reassign-partitions.sh --cancel --reassignment-json-file plan.json
closest reassign cancel --dry-run

kafka-features.sh upgrade --metadata 4.0
closest upgrade finalize --dry-run

kafka-consumer-groups.sh --delete --group billing --topic orders
closest group delete billing --dry-run

security user create alice -p secret
closest user add alice --dry-run

kafka-leader-election.sh --election-type preferred --all-topic-partitions
closest leader elect

kafka-reassign-partitions.sh --reassignment-json-file plan.json --execute --throttle 50000000
closest reassign apply plan.json --execute --throttle 50000000

registry schema create orders-value --schema order.avsc
closest schema register orders-value order.avsc

config describe --entity-type brokers --entity-name 1
runs config describe --broker 1

configs --alter --delete-config SCRAM-SHA-512 --entity-type users --entity-name alice
closest user remove alice

kcat -P -t orders -H nullheader
closest produce orders

kafka-dump-log.sh --files a.log,b.log --print-data-log
closest log dump a.log b.log --records

registry compatibility-level get
closest schema --help

kafka-storage.sh random-uuid
closest --help

rpk cluster maintenance enable
closest --help
"""


@dataclass(frozen=True, slots=True)
class Case:
    typed: str
    response: str
    command: str
    prints: str = ""
    stdin: bytes = b""


def _cases(text: str) -> list[Case]:
    cases = []
    for block in text.strip().split("\n\n"):
        typed, result, *rest = block.splitlines()
        prints, _, stdin = "".join(rest).encode().decode("unicode_escape").partition("<")
        response, _, command = result.partition(" ")
        cases.append(Case(typed, response, command, prints, stdin.encode()))
    return cases


ON_A_CLUSTER = _cases(_ON_A_CLUSTER)
ALL = ON_A_CLUSTER + _cases(_OTHERS)


def hinted_commands(outcome: Outcome) -> list[list[str]]:
    """Return the arguments of each command with which an error ends."""
    assert outcome.code == 2, outcome
    lines = [line for line in outcome.errors.splitlines() if line.startswith("  ottla ")]
    assert lines, outcome
    return [shlex.split(line)[1:] for line in lines]


def hinted(outcome: Outcome) -> list[str]:
    """Return the arguments of the only command with which an error ends."""
    (arguments,) = hinted_commands(outcome)
    return arguments
