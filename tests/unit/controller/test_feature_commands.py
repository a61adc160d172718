from __future__ import annotations

import pytest

from controller.decisions.features import finalized_levels
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot
from controller.metadata.rules import METADATA_VERSION_FEATURE, finalized_level
from ottla.core.errors import ErrorCode
from ottla.core.levels import Level
from tests.support.controller.cluster_states import Cluster

TRANSACTIONS = "transaction.version"


def update(
    cluster: Cluster,
    *wanted: tuple[str, int],
    downgrade: bool = False,
    validate_only: bool = False,
    nodes_support_level: bool = False,
) -> pb.Result:
    return cluster.do(
        update_features=pb.UpdateFeatures(
            updates=[
                pb.FeatureUpdate(name=name, level=level, downgrade=downgrade)
                for name, level in wanted
            ],
            validate_only=validate_only,
            nodes_support_level=nodes_support_level,
        )
    )


def test_levels_go_down_and_up() -> None:
    cluster = Cluster()
    assert finalized_levels(cluster.state.features)[TRANSACTIONS] == 2
    assert update(cluster, (TRANSACTIONS, 1), downgrade=True, validate_only=True).error_code == 0
    assert TRANSACTIONS not in cluster.state.features
    for _ in range(2):  # a lost answer
        assert update(cluster, (TRANSACTIONS, 0), downgrade=True).error_code == 0
        assert cluster.state.features[TRANSACTIONS] == 0
    state, _ = decode_snapshot(encode_snapshot(cluster.state, 1))
    assert state == cluster.state
    assert update(cluster, (TRANSACTIONS, 2)).error_code == 0
    assert finalized_levels(cluster.state.features)[TRANSACTIONS] == 2


def test_a_fixed_feature_can_be_set_to_what_it_is() -> None:
    assert update(Cluster(), ("group.version", 1)).error_code == 0


def test_a_level_is_raised_only_with_the_word_of_the_active_controller() -> None:
    """A log of the first release may hold the command that it refused."""
    cluster = Cluster(level=25)
    assert (
        update(cluster, (METADATA_VERSION_FEATURE, 26)).error_code
        == ErrorCode.INVALID_UPDATE_VERSION
    )
    assert finalized_level(cluster.state) == 25
    for _ in range(2):  # a lost answer
        assert (
            update(cluster, (METADATA_VERSION_FEATURE, 26), nodes_support_level=True).error_code
            == 0
        )
        assert finalized_level(cluster.state) == 26


def test_no_way_leads_back_from_a_level() -> None:
    cluster = Cluster()
    refused = update(
        cluster, (METADATA_VERSION_FEATURE, 25), downgrade=True, nodes_support_level=True
    )
    assert refused.error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert "cannot be lowered" in refused.message
    assert finalized_level(cluster.state) == Level.LATEST


def test_a_level_of_a_later_release_is_noted_whatever_else_the_command_holds() -> None:
    cluster = Cluster()
    update(
        cluster,
        ("unknown", 1),
        (METADATA_VERSION_FEATURE, Level.LATEST + 1),
        nodes_support_level=True,
    )
    assert finalized_level(cluster.state) == Level.LATEST + 1


@pytest.mark.parametrize(
    ("wanted", "downgrade", "code"),
    [
        ([(TRANSACTIONS, 1)], False, ErrorCode.INVALID_UPDATE_VERSION),
        ([(TRANSACTIONS, 3)], False, ErrorCode.INVALID_UPDATE_VERSION),
        ([(TRANSACTIONS, -1)], True, ErrorCode.INVALID_UPDATE_VERSION),
        ([("metadata.version", 24)], True, ErrorCode.INVALID_UPDATE_VERSION),
        ([("kraft.version", 1)], False, ErrorCode.INVALID_UPDATE_VERSION),
        ([(TRANSACTIONS, 2), (TRANSACTIONS, 2)], False, ErrorCode.INVALID_REQUEST),
        ([(TRANSACTIONS, 1), ("metadata.version", 24)], True, ErrorCode.INVALID_UPDATE_VERSION),
    ],
)
def test_what_is_refused_changes_nothing(
    wanted: list[tuple[str, int]], downgrade: bool, code: ErrorCode
) -> None:
    cluster = Cluster()
    before = dict(cluster.state.features)
    result = update(cluster, *wanted, downgrade=downgrade)
    assert result.error_code == code
    assert result.message
    assert cluster.state.features == before


def test_a_higher_level_is_no_downgrade() -> None:
    cluster = Cluster()
    update(cluster, (TRANSACTIONS, 0), downgrade=True)
    assert update(cluster, (TRANSACTIONS, 1), downgrade=True).error_code == (
        ErrorCode.INVALID_UPDATE_VERSION
    )
