"""As which node a caller of the internal listener may act."""

from __future__ import annotations

import pytest

from broker.rpc.proof import CallerAuthenticator, PeerCertificate, certificate_dns_names
from controller.decisions.commands import decide
from controller.generated import metadata_pb2 as pb
from controller.metadata.state import ClusterState, FeatureChanged


class Peer:
    def __init__(self, certificate: PeerCertificate | None) -> None:
        self.peer = "host:1"
        self.peer_certificate = certificate


def certificate(*names: str) -> PeerCertificate:
    return {"subjectAltName": tuple(("DNS", name) for name in names)}


def test_only_dns_names_count_and_the_common_name_without_them() -> None:
    subject = ((("organizationName", "node-1"),), (("commonName", "node-2"),))
    other = (("URI", "node-3"), ("IP Address", "10.0.0.1"), ("DNS", "broker-1"))
    assert certificate_dns_names({"subject": subject}) == {"node-2"}
    assert certificate_dns_names({"subject": subject, "subjectAltName": other}) == {"broker-1"}
    assert certificate_dns_names({}) == frozenset()


def test_a_caller_acts_as_the_node_of_its_certificate(caplog: pytest.LogCaptureFixture) -> None:
    proof = CallerAuthenticator(node_name_required=False)
    node = Peer(certificate("broker-2", "node-2"))
    assert proof.fault(node, 2) is None
    assert caplog.messages == []
    fault = "node 3 shows a certificate for node-2, not for node-3"
    assert [proof.fault(node, 3) for _ in range(2)] == [fault] * 2
    assert caplog.messages == [f"a call from host:1 is refused: {fault}"]


def test_a_certificate_without_a_node_name_is_reported_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    nameless = Peer(certificate("broker-2"))
    proof = CallerAuthenticator(node_name_required=False)
    assert [proof.fault(nameless, 2) for _ in range(2)] == [None] * 2
    (line,) = caplog.messages
    assert "node-2" in line
    assert "internal.ssl.node.name.required=true" in line
    assert CallerAuthenticator(node_name_required=True).fault(nameless, 2) is not None


def test_without_tls_there_is_no_proof() -> None:
    assert CallerAuthenticator(node_name_required=True).fault(Peer(None), 2) is None


def test_only_a_new_cluster_requires_names_unless_the_setting_says_otherwise() -> None:
    nameless, named = Peer(certificate("broker-2")), Peer(certificate("node-2"))

    def code(required: bool | None, state: ClusterState) -> str | None:
        proof = CallerAuthenticator(node_name_required=required)
        proof.states += [ClusterState, lambda: state]
        assert proof.refusal(named) is proof.refusal(Peer(None)) is None
        refusal = proof.refusal(nameless)
        return refusal and refusal[0].name

    def created(level: int) -> ClusterState:
        state = ClusterState()
        command = pb.ActivateController(controller_id=1, cluster_id="c", level_of_new_cluster=level)
        for record in decide(
            state, 1, pb.Command(controller_epoch=1, activate_controller=command)
        ).records:
            state.replay(record)
        return state

    new, upgraded = created(27), created(26)
    upgraded.replay(FeatureChanged("metadata.version", 27))
    assert code(None, ClusterState()) == "UNAVAILABLE"
    assert code(None, new) == code(True, upgraded) == "PERMISSION_DENIED"
    assert code(None, upgraded) is code(False, new) is None
