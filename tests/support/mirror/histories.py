"""Random changes on both sides of a link, among switches and reversals.

Once the link has caught up, its list names whatever differs, and no revoked right has returned.
"""

import contextlib
import random
import re
from dataclasses import astuple
from itertools import product

from broker.mirror.syncing.scope import is_set_aside_name
from controller.metadata.state import GROUP, INTERNAL_TOPICS, TOPIC
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.client.quotas import QuotaEntity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import AclFilter, Operation, ResourceType
from ottla.core.security.authorization import AccessRules
from ottla.protocol.calls.mirror import OFFSETS, RECORDS, RIGHTS, SETTINGS, STOPPED, TOPICS
from ottla.protocol.calls.mirror_switch import ReverseRequest, SwitchError
from tests.support.mirror.entries import entries
from tests.support.mirror.model_source import records_of
from tests.support.mirror.virtual_clusters import sleep

NAMES, GROUPS, USERS = ("shop1", "shop2", "pay"), ("billing", "search"), ("ann", "bob")
RESOURCES = (
    *(f"topic {name}" for name in (*NAMES, "shop*", "*")),
    *(f"group {name}" for name in (*GROUPS, "*")),
)


def topics(site):
    return sorted(site.state.topic_ids.keys() - {*INTERNAL_TOPICS})


def log_of(site, name):
    return site.broker.replicas.partition(name, 0).log


def facts(site):
    """The partitions, retention and records of each topic."""
    state, found = site.state, {}
    for name in topics(site):
        log, retention = log_of(site, name), state.configs[TOPIC, name]["retention.ms"]
        read = log.read(0, 1 << 20, end_offset=log.log_end_offset)
        records = [(one.offset, one.value) for one in records_of(read.read() if read else b"")]
        found[name] = len(state.topic_named(name).partitions), retention, records
    return found


def rights(site, names):
    rules = AccessRules(site.state.acls)
    resources = [*product([ResourceType.TOPIC], names), *product([ResourceType.GROUP], GROUPS)]
    return {
        (user, *resource)
        for user, resource in product(USERS, resources)
        if rules.decide(f"User:{user}", "::1", Operation.READ, *resource).is_allowed
    }


def configure(site, kind, name, key, value):
    operation = ConfigOperation.DELETE if value is None else ConfigOperation.SET
    site.admin.alter_configs(ConfigResource(kind, name), [ConfigChange(key, operation, value)])


class History:
    def __init__(self, serving, standby, seed):
        self.serving, self.standby, self.chance = serving, standby, random.Random(seed)

    def change(self, site):
        choose = self.chance.choice
        step = choose((self._topic, self._right, self._right, self._group, self._setting))
        try:
            step(site, choose)
        except ProtocolError as error:
            if error.code not in (ErrorCode.POLICY_VIOLATION, ErrorCode.GROUP_ID_NOT_FOUND):
                raise

    def _topic(self, site, choose):
        name, what = choose(NAMES), choose(("write", "write", "grow", "configure", "delete"))
        if (topic := site.state.topic_named(name)) is None:
            create(site, name)
        elif what == "delete":
            site.admin.delete_topic(name)
        elif what == "grow":
            site.admin.create_partitions(name, len(topic.partitions) + 1)
        elif what == "configure":
            configure(site, ResourceKind.TOPIC, name, "retention.ms", choose(("-1", "99999999")))
        elif not site.state.is_mirrored(topic.topic_id):
            site.write(name)

    def _right(self, site, choose):
        if site.state.acls and self.chance.random() < 0.4:
            site.admin.delete_acls([AclFilter(*astuple(choose(sorted(site.state.acls, key=str))))])
        else:
            permission, user = choose(("allow", "allow", "allow", "deny")), choose((*USERS, "*"))
            site.admin.create_acls([*entries(f"{permission} {user} read {choose(RESOURCES)}")])

    def _group(self, site, choose):
        if (name := choose(NAMES)) in topics(site) and self.chance.random() < 0.8:
            offset = self.chance.randint(0, log_of(site, name).log_end_offset)
            site.admin.set_offsets(choose(GROUPS), {(name, 0): offset})
        else:
            site.admin.delete_groups([choose(GROUPS)])

    def _setting(self, site, choose):
        level = choose((None, "read_committed", "read_uncommitted"))
        configure(site, ResourceKind.GROUP, choose(GROUPS), "share.isolation.level", level)
        rate = choose((None, 1e6, 2e6))
        site.admin.alter_quotas(QuotaEntity({"user": choose(USERS)}), {"producer_byte_rate": rate})

    def change_both(self):
        for _ in range(10):
            self.change(self.chance.choice((self.serving, self.serving, self.standby)))
            sleep(self.chance.choice((0, 0, 1)))

    def switch(self):
        """A promotion, or a failover after which both clusters change without seeing each other."""
        old, new = self.serving, self.standby
        for one in new.admin.mirror_status("main").topics:
            if one.state == STOPPED and one.name in topics(old):
                new.admin.resume_mirror("main", [one.name], copy_anew=True)
        if self.chance.random() < 0.5:
            with contextlib.suppress(SwitchError):
                self.check(new.admin.promote_mirror("main", keep_offsets=True).differences)
        self.serving, self.standby = new, old
        if not new.state.mirror_links["main"].is_promoted:
            old.is_cut_off = True
            new.admin.fail_over_mirror("main")
            self.change_both()
            old.is_cut_off = False
        old.admin.reverse_mirror(ReverseRequest(name="main", bootstrap=new.name, sets_aside=True))

    def check(self, differences):
        def is_named(name, *kinds):
            whole = re.compile(rf"(?<!\.){re.escape(name)}(?!\.stopped)")  # not if set aside
            return any(whole.search(one.text) for one in differences if one.kind in kinds)

        serving, standby = sides = self.serving, self.standby
        theirs, ours = map(facts, sides)
        equal = {name for name in theirs if theirs[name] == ours.get(name)}
        for name in {*theirs, *(one for one in ours if not is_set_aside_name(one))} - equal:
            assert is_named(name, TOPICS, RECORDS, SETTINGS), (name, differences)
        copies = {name for name in ours if name in theirs and not is_named(name, TOPICS)}
        sound = {name for name in copies if not is_named(name, RECORDS)}
        for group in GROUPS:
            there, here = (one.admin.committed_offsets(group).items() for one in sides)
            unequal = {name for (name, _), _ in there ^ here} & sound
            assert not unequal or is_named(group, OFFSETS), (group, differences)
            there, here = (one.state.configs.get((GROUP, group)) for one in sides)
            assert there == here or is_named(group, SETTINGS), (group, differences)
        for user in USERS:
            there, here = (one.state.quotas.get((("user", user),)) for one in sides)
            assert there == here or is_named(user, SETTINGS), (user, differences)
        there, here = rights(serving, copies), rights(standby, copies)
        has_own_topics = any(not is_set_aside_name(name) for name in ours.keys() - copies)
        for user, kind, name in there ^ here:
            assert is_named(f"User:{user}", RIGHTS) or is_named("User:*", RIGHTS), (user, name)
            if (user, kind, name) in here:
                assert kind is ResourceType.GROUP, (user, name)
                assert has_own_topics, (user, name)


def create(site, name):
    site.admin.create_topic(name, 1, configs={"retention.ms": "-1"})
    site.write(name, 3)


def check_history(east, west, seed):
    history = History(east, west, seed)
    create(east, "shop1")
    west.follow(east)
    for turn in range(4):
        if turn:
            history.switch()
        history.change_both()
        granted = {*history.serving.state.acls}
        sleep(15)
        history.check(history.standby.differences())
        assert {*history.serving.state.acls} == granted
