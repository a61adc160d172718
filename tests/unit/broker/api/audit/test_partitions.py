"""The log has exactly the partitions that a request changed."""

from __future__ import annotations

from typing import Any

import pytest

from broker.api.audit.changes import CHANGE_SPECS, changed_resources
from ottla.protocol.api import ApiKey, api_spec
from tests.property.protocol_trees import SCHEMAS, build


def entries(key: ApiKey, request: dict[str, Any], response: dict[str, Any]) -> list[Any]:
    spec = api_spec(key)
    schemas = SCHEMAS[spec.request_type.__name__], SCHEMAS[spec.response_type.__name__]
    asked, got = (
        build(one, one.root, tree) for one, tree in zip(schemas, (request, response), strict=True)
    )
    return list(changed_resources(CHANGE_SPECS[key], asked, got, 0))


def topics(*codes: int, name: str = "name", field: str = "partitions") -> list[dict[str, Any]]:
    """Topic `a` with a partition for each code."""
    partitions = [{"partition_index": n, "error_code": code} for n, code in enumerate(codes)]
    return [{name: "a", field: partitions}]


ASKED = topics(0, 0, 0)
GOT = topics(0, 3, 0)


@pytest.mark.parametrize(
    ("key", "asked", "got"),
    [
        (ApiKey.DELETE_RECORDS, {"topics": ASKED}, {"topics": GOT}),
        (ApiKey.OFFSET_COMMIT, {"topics": ASKED}, {"topics": GOT}),
        (ApiKey.OFFSET_DELETE, {"topics": ASKED}, {"topics": GOT}),
        (ApiKey.ALTER_PARTITION_REASSIGNMENTS, {"topics": ASKED}, {"responses": GOT}),
        (
            ApiKey.ALTER_SHARE_GROUP_OFFSETS,
            {"topics": topics(0, 0, 0, name="topic_name")},
            {"responses": topics(0, 3, 0, name="topic_name")},
        ),
        (
            ApiKey.ALTER_REPLICA_LOG_DIRS,
            {"dirs": [{"path": "/d", "topics": [{"name": "a", "partitions": [0, 1, 2]}]}]},
            {"results": topics(0, 3, 0, name="topic_name")},
        ),
        (
            ApiKey.WRITE_TXN_MARKERS,
            {"markers": [{"topics": [{"name": "a", "partition_indexes": [0, 1, 2]}]}]},
            {"markers": [{"topics": GOT}]},
        ),
        (
            ApiKey.ELECT_LEADERS,
            {},
            {
                "replica_election_results": [
                    {
                        "topic": "a",
                        "partition_result": [
                            {"partition_id": n, "error_code": code}
                            for n, code in enumerate((0, 3, 0))
                        ],
                    }
                ]
            },
        ),
    ],
    ids=lambda value: getattr(value, "name", ""),
)
def test_a_request_that_fails_in_part_has_an_entry_for_each_result(key, asked, got) -> None:
    assert [(one.error, one.places) for one in entries(key, asked, got)] == [
        (0, (("a", 0), ("a", 2))),
        (3, (("a", 1),)),
    ]


def test_a_repeated_partition_gets_the_result_of_its_own_entry() -> None:
    def partition(*values: dict[str, Any]) -> list[dict[str, Any]]:
        return [{"name": "a", "partitions": [*values]}]

    asked = partition({"offset": 999}) + partition({"offset": 5})
    got = partition({"error_code": 1}) + partition({})
    _, done = entries(ApiKey.DELETE_RECORDS, {"topics": asked}, {"topics": got})
    assert (done.error, done.change["partitions"][0]["offset"]) == (0, 5)
    asked, got = partition({"replicas": [1]}, {"replicas": [2]}), partition({"error_code": 42}, {})
    done, _ = entries(ApiKey.ALTER_PARTITION_REASSIGNMENTS, {"topics": asked}, {"responses": got})
    assert (done.error, done.change["partitions"][0]["replicas"]) == (0, [1])


def test_a_deletion_of_all_records_has_the_offset_that_it_reached() -> None:
    asked = {"topics": [{"name": "a", "partitions": [{"offset": -1}]}]}
    got = {"topics": [{"name": "a", "partitions": [{"low_watermark": 70}]}]}
    (one,) = entries(ApiKey.DELETE_RECORDS, asked, got)
    assert one.change == {"partitions": [{"partition_index": 0, "offset": 70}]}


def test_a_change_of_many_partitions_lists_all_of_them() -> None:
    many = {"topics": topics(*[0] * 250)}
    found = entries(ApiKey.DELETE_RECORDS, many, many)
    listed = [one["partition_index"] for entry in found for one in entry.change["partitions"]]
    assert (len(found), listed) == (3, [*range(250)])


def test_the_change_of_an_account_names_its_user_and_hides_its_passwords() -> None:
    values = {"ottla.user.cut.off": "true", "ottla.user.current.password": "hunter2"}
    configs = [{"name": name, "value": value} for name, value in values.items()]
    asked = {"resources": [{"resource_type": 4, "resource_name": "/users/al", "configs": configs}]}
    (one,) = entries(ApiKey.INCREMENTAL_ALTER_CONFIGS, asked, {"responses": [{}]})
    assert (one.resource_type, one.name) == ("USER", "al")
    assert [config["value"] for config in one.change["configs"]] == ["true", "(hidden)"]
