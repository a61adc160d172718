"""Plans of `ottla apply` between random clusters, executed on a model."""

from __future__ import annotations

import itertools
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from ottla.client.configs import ResourceKind
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.tools.apply import plan as steps
from ottla.tools.apply.model import (
    SECTIONS,
    BrokerDefaults,
    Declaration,
    Reference,
    State,
    Subject,
    SubjectState,
    Topic,
    User,
)
from ottla.tools.apply.planner import Options, make_plan
from ottla.tools.apply.reader import parse_declaration
from ottla.tools.apply.writer import export_document, yaml_text

pytestmark = pytest.mark.slow

DAY_MS = 86_400_000
TOPICS = ("no", "010", "1.10", "null", "-", "delete")
NAMES = (*TOPICS, "*", "<<", "a: b #c", "O'Neil", " ü\u2028\x1b", "CN=a,\nO=b", "--prefix", "“a”")
VALUES = {
    "retention.ms": ("-1", str(DAY_MS), str(30 * DAY_MS)),
    "retention.bytes": ("-1", "1024"),
    "cleanup.policy": ("", "delete", "compact", "compact,delete"),
}


def random_state(random: Random) -> State:
    pick = random.choice

    def some(items):
        return random.sample(list(items), random.randint(0, 3))

    def settings(prefix: str = "") -> dict[str, str]:
        return {prefix + key: pick(VALUES[key]) for key in some(VALUES)}

    state = State("id", set(SECTIONS), settings("log."))
    state.defaults = [BrokerDefaults({}, settings()) for _ in range(pick((1, 2)))]
    state.topics = {name: Topic(2, 3, settings()) for name in some(TOPICS[pick((0, 3, 3)) :])}
    state.groups = {one: {"share.delivery.count.limit": pick("34")} for one in some(NAMES)}
    state.users = {name: User(frozenset(some(NAMES))) for name in some(NAMES)}
    state.password_matches = dict.fromkeys(state.users, False)
    for name in some(NAMES):
        resource, operation, permission = (
            pick([*kind][1:]) for kind in (ResourceType, Operation, AclPermission)
        )
        pattern, host = pick([*PatternType][2:]), pick(("*", "::1"))
        state.rights.add(
            Acl(resource, pattern, name, f"User:{pick(NAMES)}", host, operation, permission)
        )
        entity = (("user", pick((name, None))), ("client-id", name))[: pick((1, 2))]
        state.quotas[entity] = {
            "request_percentage": pick((1e-7, 12.5)),
            "producer_byte_rate": 1e18,
        }
        references = (Reference(name, "other", pick((None, 2))),)
        state.schemas[name] = Subject("JSON", pick(NAMES), references, pick((None, "FULL")))
        state.subjects[name] = SubjectState(1, 1, state.schemas[name].compatibility)
    return state


def exported(state: State) -> Declaration:
    return parse_declaration(yaml_text(export_document(state)), Path("file"))


@pytest.mark.parametrize("hidden", "\u202e\u2066\u200b\xa0\xad\x9b\x1b\u2028\U000e0001")
@pytest.mark.parametrize("form", ["pay{}gnp", "{}", "Zoë\\{}", "two\nlines{}"])
def test_an_export_escapes_hidden_characters_and_reads_back_the_same(form: str, hidden: str):
    name = form.format(hidden)
    state = State("id", set(SECTIONS), {})
    state.users = {name: User(frozenset({name}))}
    text = yaml_text(export_document(state))
    assert text.replace("\n", "").isprintable()
    assert ("Zoë" in text) == ("Zoë" in name)
    assert {key: user.groups for key, user in exported(state).users.items()} == {name: {name}}


def execute(state: State, step: steps.Step) -> None:
    match step:
        case steps.CreateTopic(name, topic):
            state.topics[name] = topic
        case steps.AddPartitions(name, _, after):
            state.topics[name] = replace(state.topics[name], partitions=after)
        case steps.DeleteTopic(name):
            del state.topics[name]
        case steps.ChangeSettings(resource, _, after) if resource.kind is ResourceKind.TOPIC:
            state.topics[resource.name] = replace(state.topics[resource.name], settings=after)
        case steps.ChangeSettings(resource, _, after) if resource.kind is ResourceKind.GROUP:
            state.groups[resource.name] = after
        case steps.ChangeSettings(_, _, after):
            state.settings = dict(after)
        case steps.ChangeQuotas(entity, _, after):
            state.quotas[entity] = after
        case steps.SetPassword(name):
            state.password_matches[name] = True
        case steps.DeleteUser(name):
            del state.password_matches[name]
        case steps.ChangeGroups(name, join, leave):
            state.users[name] = User((state.users.get(name, User()).groups | join) - leave)
        case steps.AddRight(acl):
            state.rights.add(acl)
        case steps.RemoveRight(acl):
            state.rights.remove(acl)
        case steps.SetCompatibility(name, _, after):
            state.subjects[name] = replace(
                state.subjects.get(name, SubjectState()), compatibility=after
            )
        case steps.RegisterSchema(name):
            state.subjects[name] = replace(state.subjects.get(name, SubjectState()), version=1)


def kept_records(state: State) -> set[tuple[object, ...]]:
    """Which sample records each broker keeps. It shares no code with the planner."""
    kept = set()
    for name, (index, broker) in itertools.product(state.topics, enumerate(state.defaults)):
        values = {"retention.ms": 7 * DAY_MS, "retention.bytes": -1, "cleanup.policy": "delete"}
        values |= broker.file | {key[4:]: value for key, value in state.settings.items()}
        age_max, size_max, policy = (values | state.topics[name].settings).values()
        for days, size, is_replaced in itertools.product((0, 2, 9, 99), (0, 9999), (False, True)):
            is_old = 0 <= int(age_max) < days * DAY_MS or 0 <= int(size_max) < size
            if not (("delete" in policy and is_old) or ("compact" in policy and is_replaced)):
                kept.add((name, index, days, size, is_replaced))
    return kept


def test_applying_an_export_changes_nothing() -> None:
    for seed in range(150):
        state = random_state(Random(seed))
        wanted = exported(state)
        plan = make_plan(wanted, state, Options(prune=True))
        assert (plan.steps, plan.obstacles()) == ([], []), seed
        assert (wanted.topics, wanted.schemas) == (state.topics, state.schemas), seed


@pytest.mark.parametrize("prune", [False, True])
def test_interrupted_runs_finish_and_lose_only_what_the_plan_announces(prune: bool) -> None:
    options, finished = Options(prune=prune), 0
    for seed in range(200):
        random = Random(seed)
        state, wanted = random_state(random), exported(random_state(random))
        wanted.users = {name: replace(one, password="new") for name, one in wanted.users.items()}
        wanted.deleted_topics = {random.choice(TOPICS)} - wanted.topics.keys()
        for name, topic in wanted.topics.items():
            wanted.topics[name] = replace(topic, partitions=random.choice((2, 3)))
        first = make_plan(wanted, state, options)
        if first.refusals:
            continue
        history, done = [kept_records(state)], random.randint(0, len(first.steps))
        for end in (done, None):
            plan = make_plan(wanted, state, options)
            assert not plan.refusals, seed
            for step in plan.steps[:end]:
                execute(state, step)
                history.append(kept_records(state))
        assert len(history) == len(first.steps) + 1, seed
        assert not make_plan(wanted, state, options).steps, seed
        assert all(state.topics[name] == topic for name, topic in wanted.topics.items()), seed
        assert state.rights == wanted.rights if prune else state.rights >= wanted.rights, seed
        announced = {
            one.reason.split("'")[1]
            for one in first.risks
            if one.consent is steps.Consent.DATA_LOSS
        }
        assert {record[0] for record in history[0] - history[-1]} == announced, seed
        assert all(history[0] & history[-1] <= kept for kept in history), seed
        finished += 1
    assert finished > 150
