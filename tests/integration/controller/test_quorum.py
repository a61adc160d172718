"""Real voters in one process: gRPC over loopback, Raft logs on the real disk."""

from __future__ import annotations

import asyncio
import shutil
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path

import grpc
import pytest

from controller.callers import WARNINGS_PER_INTERVAL_MAX
from controller.decisions.upgrades import THIS_RELEASE
from controller.generated import raft_pb2, raft_pb2_grpc
from controller.quorum import auto_join, dialing, voter_changes
from controller.quorum.bootstrap import format_initial_voter, format_joining_voter
from controller.quorum.inbox import VoterJoinRequest
from controller.quorum.listening import INCOMING_CALLS_MAX, RaftListener
from controller.quorum.messages import AppendEntries
from controller.quorum.metadata_log import Leadership, NotLeader
from controller.quorum.raft_metadata_log import RaftMetadataLog
from controller.quorum.tls import PemContents, QuorumTls
from controller.quorum.voter_set import VoterNode, VoterSet
from controller.quorum.voter_thread import VoterThread
from ottla.core.addresses import Address
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from ottla.core.health.problems import ProblemKind
from ottla.tools.local.ports import free_ports
from storage.vfs import OsVfs
from tests.support.controller.raft_simulation import History
from tests.support.security.certificates import Authority
from tests.support.waiting import SECONDS_MAX, async_wait_until

PROPOSE_MS = 60_000


class Voters:
    """Voters that can be started, stopped and waited for."""

    def __init__(self, folder: Path, count: int, tls: dict[int, QuorumTls] | None = None) -> None:
        self.folder = folder
        self.tls = tls or {}
        self.auto_join: auto_join.JoinPolicy | None = None
        self.loop = asyncio.get_running_loop()
        self.addresses = dict(zip(range(1, count + 1), _free_addresses(count), strict=True))
        self.logs: dict[int, RaftMetadataLog] = {}
        self.machines: dict[int, History] = {}
        self.leaderships: dict[int, Leadership] = {}
        for voter_id in self.addresses:
            self.format(voter_id)

    def format(self, voter_id: int, name: str | None = None) -> None:
        folder = str(self.folder / (name or str(voter_id)))
        format_initial_voter(folder, "test", voter_id, self.addresses)

    def format_joiner(self, voter_id: int, name: str | None = None) -> bytes:
        folder = str(self.folder / (name or str(voter_id)))
        return format_joining_voter(folder, "test", voter_id).directory_id

    def start(
        self, voter_id: int, name: str | None = None, known: Sequence[int] | None = None
    ) -> RaftMetadataLog:
        """`known`: the voters that its settings name; without it, all that there ever were."""

        def listen(leadership: Leadership) -> None:
            self.leaderships[voter_id] = leadership

        machine = History()
        log = RaftMetadataLog(
            voter_id,
            {one: self.addresses[one] for one in known or self.addresses},
            self.addresses[voter_id],
            str(self.folder / (name or str(voter_id))),
            machine,
            self.loop,
            OsVfs(),
            self.tls.get(voter_id),
            internal=Address(f"node-{voter_id}", self.addresses[voter_id].port),
            auto_join=self.auto_join,
        )
        log.add_leadership_listener(listen)
        log.start()
        self.logs[voter_id], self.machines[voter_id] = log, machine
        return log

    async def voter_set(self) -> VoterSet:
        return (await self.logs[await self.leader()].describe(PROPOSE_MS)).voter_set

    async def directories_known(self) -> None:
        """Until each voter's directory is in the committed set."""
        async with asyncio.timeout(SECONDS_MAX):
            while True:
                await self.commit("more")
                found = await self.voter_set()
                if all(node.directory_id for node in found.voters.values()):
                    return

    async def add(self, node_id: int, directory_id: bytes, timeout_ms: int = PROPOSE_MS) -> None:
        node = VoterNode(directory_id, self.addresses[node_id])
        await self._change(lambda log: log.add_voter(node_id, node, timeout_ms))

    async def remove(self, node_id: int) -> None:
        await self._change(lambda log: log.remove_voter(node_id, None, PROPOSE_MS))

    async def _change(self, ask: Callable[[RaftMetadataLog], Awaitable[None]]) -> None:
        async with asyncio.timeout(SECONDS_MAX):
            while True:
                try:
                    return await ask(self.logs[await self.leader()])
                except NotLeader:
                    await asyncio.sleep(0)

    async def stop(self, voter_id: int) -> None:
        await self.logs.pop(voter_id).stop()
        self.machines.pop(voter_id)
        self.leaderships.pop(voter_id, None)

    async def leader(self) -> int:
        """A voter that has announced itself as the leader."""
        await async_wait_until(lambda: any(known.is_self for known in self.leaderships.values()))
        return max(
            (known.term, voter_id) for voter_id, known in self.leaderships.items() if known.is_self
        )[1]

    async def commit(self, command: str) -> int:
        """Propose until it is applied; the index."""
        while True:
            try:
                found = await self.logs[await self.leader()].propose(command.encode(), PROPOSE_MS)
            except NotLeader:
                await asyncio.sleep(0)
                continue
            assert found.result == f"done {command[:40]}".encode()
            return found.index

    async def applied_everywhere(self, command: str) -> None:
        await async_wait_until(
            lambda: all(command in machine.commands for machine in self.machines.values())
        )


def _free_addresses(count: int) -> list[Address]:
    return [Address("127.0.0.1", port) for port in free_ports(count)]


@asynccontextmanager
async def running(
    folder: Path, count: int, tls: dict[int, QuorumTls] | None = None
) -> AsyncIterator[Voters]:
    voters = Voters(folder, count, tls)
    try:
        for voter_id in voters.addresses:
            voters.start(voter_id)
        yield voters
    finally:
        for voter_id in list(voters.logs):
            await voters.stop(voter_id)


def test_three_voters_commit_fail_over_and_come_back(tmp_path: Path) -> None:
    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            first = await voters.leader()
            await voters.commit("one")
            await voters.applied_everywhere("one")
            large = "x" * 500_000
            await voters.commit(large)
            await voters.applied_everywhere(large)
            follower = next(one for one in voters.logs if one != first)
            with pytest.raises(NotLeader) as refused:
                await voters.logs[follower].propose(b"no", PROPOSE_MS)
            assert refused.value.leader_id in (None, first)

            await voters.stop(first)  # hands over
            await voters.commit("two")
            assert await voters.leader() != first

            voters.start(first)
            await voters.commit("three")
            await voters.applied_everywhere("three")
            histories = {tuple(machine.applied) for machine in voters.machines.values()}
            assert len(histories) == 1
            assert voters.machines[first].commands == ["one", large, "two", "three"]

    asyncio.run(story())


def test_a_quorum_of_one_is_durable(tmp_path: Path) -> None:
    async def story() -> None:
        async with running(tmp_path, 1) as voters:
            await voters.commit("one")
            await voters.stop(1)
            log = voters.start(1)
            await voters.applied_everywhere("one")
            assert await voters.commit("two") == log.last_applied
            assert log.leader_id == 1
            assert log.port == 0  # nobody to listen to
            assert await log.resign(100) is False

    asyncio.run(story())


def test_a_voter_on_an_empty_disk_stays_out_until_it_is_removed_and_added_again(
    tmp_path: Path,
) -> None:
    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            await voters.commit("one")
            await voters.applied_everywhere("one")
            leader = await voters.leader()
            lost = next(one for one in voters.logs if one != leader)
            await voters.directories_known()
            await voters.stop(lost)
            with pytest.raises(ConfigError, match="never formatted"):
                voters.start(lost, "empty")

            directory_id = voters.format_joiner(lost, "other")
            voters.start(lost, "other")
            await voters.commit("two")
            assert voters.machines[lost].applied == []

            with pytest.raises(ProtocolError, match="remove that one first") as refused:
                await voters.add(lost, directory_id)
            assert refused.value.code == ErrorCode.DUPLICATE_VOTER
            await voters.remove(lost)
            await voters.add(lost, directory_id)
            await voters.commit("three")
            await voters.applied_everywhere("three")
            assert (await voters.voter_set()).voters[lost].directory_id == directory_id

    asyncio.run(story())


def test_a_fourth_voter_joins_a_dead_one_goes_and_the_quorum_goes_on(tmp_path: Path) -> None:
    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            await voters.commit("one")
            await voters.directories_known()
            voters.addresses[4] = _free_addresses(1)[0]
            directory_id = voters.format_joiner(4)
            voters.start(4)
            await voters.add(4, directory_id)
            assert (await voters.voter_set()).ids == (1, 2, 3, 4)
            await voters.applied_everywhere("one")

            leader = await voters.leader()
            dead = next(one for one in (1, 2, 3) if one != leader)
            await voters.stop(dead)
            await voters.remove(dead)
            first = await voters.leader()
            await voters.commit("two")
            # Of the three that remain two are enough, the new one among them.
            await voters.stop(first)
            await voters.commit("three")
            await voters.applied_everywhere("three")

            # Each starts again with settings from before the changes: what is committed counts.
            for voter_id in sorted(voters.logs):
                await voters.stop(voter_id)
            for voter_id in {1, 2, 3, 4} - {dead}:
                voters.start(voter_id, known=(1, 2, 3))
            await voters.commit("four")
            await voters.applied_everywhere("four")
            assert (await voters.voter_set()).ids == tuple(sorted({1, 2, 3, 4} - {dead}))

            # Whoever leads is removed too, by its successor.
            leader = await voters.leader()
            await voters.remove(leader)
            await voters.commit("five")
            assert await voters.leader() != leader

    asyncio.run(story())


def test_a_quorum_of_one_grows(tmp_path: Path) -> None:
    async def story() -> None:
        async with running(tmp_path, 1) as voters:
            await voters.commit("one")
            voters.addresses[2] = _free_addresses(1)[0]
            directory_id = voters.format_joiner(2)
            with pytest.raises(ProtocolError, match="was not reached with directory") as late:
                await voters.add(2, directory_id, 300)
            assert late.value.code == ErrorCode.REQUEST_TIMED_OUT
            voters.start(2)
            await voters.add(2, directory_id)
            await voters.applied_everywhere("one")
            await voters.remove(1)
            await voters.stop(1)
            await voters.commit("two")
            assert voters.machines[2].commands == ["one", "two"]

    asyncio.run(story())


def test_a_stranger_gets_nothing_done(tmp_path: Path) -> None:
    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            target = await voters.leader()
            address = voters.addresses[target]
            term = voters.leaderships[target].term
            right = raft_pb2.Hello(
                software=THIS_RELEASE.message(),
                protocol_version=1,
                cluster_id="test",
                sender_id=next(one for one in voters.logs if one != target),
                receiver_id=target,
                directory_id=b"another directory"[:16],
                incarnation=1 << 60,
                connection=1,
            )
            wrong: list[raft_pb2.Hello | None] = [None]
            for name, value in {
                "protocol_version": 9,
                "cluster_id": "other",
                "sender_id": 77,
                "receiver_id": 77,
            }.items():
                hello = raft_pb2.Hello.FromString(right.SerializeToString())
                setattr(hello, name, value)
                wrong.append(hello)
            for attempt in wrong:
                code = await asyncio.to_thread(_call, address, attempt)
                assert code == grpc.StatusCode.PERMISSION_DENIED
            await voters.commit("one")
            assert voters.leaderships[target] == Leadership(target, term, True)

    asyncio.run(story())


def _kinds(log: RaftMetadataLog) -> list[ProblemKind]:
    return [problem.kind for problem in log.problems()]


def test_a_copy_of_the_leader_yields_to_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dialing, "DUPLICATE_REPORT_SECONDS", 0.3)

    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            await voters.directories_known()
            leader = await voters.leader()
            others = [_listener_of(log) for one, log in voters.logs.items() if one != leader]
            await async_wait_until(lambda: all(leader in one._incoming_calls for one in others))
            senders = [one._incoming_calls[leader].sender for one in others]
            shutil.copytree(tmp_path / str(leader), tmp_path / "copy")
            (elsewhere,) = _free_addresses(1)
            folder = str(tmp_path / "copy")
            copy = RaftMetadataLog(
                leader, voters.addresses, elsewhere, folder, History(), voters.loop, OsVfs()
            )
            copy.start()
            try:
                await async_wait_until(lambda: _kinds(copy) == [ProblemKind.DUPLICATE_NODE_ID])
                await voters.commit("beside the copy")
                await voters.applied_everywhere("beside the copy")
                assert [one._incoming_calls[leader].sender for one in others] == senders
                assert _kinds(voters.logs[leader]) == []
            finally:
                await copy.stop()

    asyncio.run(story())


@pytest.mark.parametrize("cluster_id", ["other", "test"])
def test_an_address_that_leads_to_another_quorum_ends_no_voter(
    tmp_path: Path, cluster_id: str
) -> None:
    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            await voters.directories_known()
            await voters.commit("one")
            await voters.applied_everywhere("one")
            await voters.stop(3)
            format_initial_voter(str(tmp_path / "foreign"), cluster_id, 3, voters.addresses)
            voters.start(3, "foreign")
            transport = voters.logs[1]._voter._transport
            assert transport is not None
            await async_wait_until(lambda: bool(transport.last_refusal_reason_of(3)))
            expected = [ProblemKind.FOREIGN_CONTROLLER] if cluster_id == "other" else []
            assert _kinds(voters.logs[1]) == expected
            await voters.commit("two")
            assert voters.machines[3].commands == []

    asyncio.run(story())


def test_a_leader_with_another_history_is_ignored_and_ends_no_voter(tmp_path: Path) -> None:
    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            await voters.directories_known()
            index = await voters.commit("one")
            await voters.applied_everywhere("one")
            directory_id = (await voters.voter_set()).voters[3].directory_id
            assert directory_id is not None
            await voters.stop(3)
            term = voters.logs[1].term + 10
            append = AppendEntries(
                term, prev_log_index=index, prev_log_term=term, entries=(), leader_commit=index
            )
            voters.logs[1]._voter.received(3, directory_id, [append])
            await async_wait_until(lambda: bool(_kinds(voters.logs[1])))
            assert _kinds(voters.logs[1]) == [ProblemKind.FOREIGN_CONTROLLER]
            await async_wait_until(
                lambda: all(one.term > term for one in voters.leaderships.values())
            )
            await voters.commit("two")
            await voters.applied_everywhere("two")

    asyncio.run(story())


def test_the_description_has_the_addresses_of_voters_that_moved(tmp_path: Path) -> None:
    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            await voters.directories_known()
            for voter_id in voters.addresses:
                await voters.stop(voter_id)
            voters.addresses = dict(zip(voters.addresses, _free_addresses(3), strict=True))
            for voter_id in voters.addresses:
                voters.start(voter_id)
            await voters.commit("moved")
            await voters.applied_everywhere("moved")
            listener = _listener_of(voters.logs[await voters.leader()])
            await async_wait_until(lambda: len(listener.internal) == 2)
            for voter_id, node in (await voters.voter_set()).voters.items():
                assert node.raft == voters.addresses[voter_id]
                assert node.internal == (f"node-{voter_id}", node.raft.port)

    asyncio.run(story())


def test_a_replayed_handshake_is_stale(tmp_path: Path) -> None:
    """Whoever recorded a voter's handshake gets nothing by saying it again."""

    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            await voters.commit("one")
            target = await voters.leader()
            listener = _listener_of(voters.logs[target])
            peer_id, link = next(iter(listener._incoming_calls.items()))
            replayed = raft_pb2.Hello(
                software=THIS_RELEASE.message(),
                protocol_version=1,
                cluster_id="test",
                sender_id=peer_id,
                receiver_id=target,
                directory_id=link.directory_id,
                incarnation=link.number[0],
                connection=link.number[1],
                process=link.process,
            )
            term = voters.leaderships[target].term
            code = await asyncio.to_thread(_call, voters.addresses[target], replayed)
            assert code == grpc.StatusCode.ABORTED
            await voters.commit("two")
            assert voters.leaderships[target] == Leadership(target, term, True)

    asyncio.run(story())


def test_garbage_and_silence_change_nothing_and_occupy_little(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    settings = bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])  # an empty SETTINGS frame of HTTP/2
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + settings
    openings = [
        b"",  # half-open: connects and says nothing
        b"\x00" * 1000,
        bytes(range(256)) * 40,
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        preface,
        preface + b"\xff\xff\xff\x00\x00\x00\x00\x00\x01" + b"x" * 100,  # 16 MiB announced
    ]

    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            await voters.commit("one")
            target = await voters.leader()
            term = voters.leaderships[target].term
            listener = _listener_of(voters.logs[target])
            await async_wait_until(lambda: len(listener._incoming_calls) == 2)
            links = dict(listener._incoming_calls)
            with ExitStack() as undo:
                for opening in openings * 20:
                    stranger = undo.enter_context(
                        socket.create_connection(voters.addresses[target], SECONDS_MAX)
                    )
                    with suppress(OSError):
                        stranger.sendall(opening)
                await voters.commit("two")
                await voters.applied_everywhere("two")
                # No call, no thread, no state came of any of them.
                assert listener._incoming_calls == links
                assert listener._pool._work_queue.qsize() == 0
                assert len(listener._pool._threads) <= INCOMING_CALLS_MAX
            assert refusals(caplog) <= WARNINGS_PER_INTERVAL_MAX
            assert voters.leaderships[target] == Leadership(target, term, True)

    asyncio.run(story())


def test_a_flood_of_refused_calls_leaves_little_behind(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def story() -> None:
        async with running(tmp_path, 3) as voters:
            await voters.commit("one")
            target = await voters.leader()
            listener = _listener_of(voters.logs[target])
            term = voters.leaderships[target].term
            for number in range(2 * WARNINGS_PER_INTERVAL_MAX):
                hello = raft_pb2.Hello(
                    protocol_version=1,
                    cluster_id=f"other {number}",
                    sender_id=number,
                    receiver_id=target,
                )
                code = await asyncio.to_thread(_call, voters.addresses[target], hello)
                assert code == grpc.StatusCode.PERMISSION_DENIED
            assert 0 < refusals(caplog) <= WARNINGS_PER_INTERVAL_MAX
            assert set(listener._incoming_calls) <= {1, 2, 3}
            await voters.commit("two")
            assert voters.leaderships[target] == Leadership(target, term, True)

    asyncio.run(story())


def refusals(caplog: pytest.LogCaptureFixture) -> int:
    """How many log lines there are about refused calls of strangers."""
    faults = ("another cluster", "handshake")
    return sum(
        "is refused" in line and any(fault in line for fault in faults) for line in caplog.messages
    )


def _listener_of(log: RaftMetadataLog) -> RaftListener:
    transport = log._voter._transport
    assert transport is not None
    return transport._listener


def _call(address: tuple[str, int], hello: raft_pb2.Hello | None) -> grpc.StatusCode:
    """Ask for a vote at an absurd term; how the call ended."""
    batch = raft_pb2.Batch(
        messages=[raft_pb2.Message(request_vote=raft_pb2.RequestVote(term=1 << 40))]
    )
    metadata = () if hello is None else (("ottla-hello-bin", hello.SerializeToString()),)
    with grpc.insecure_channel(f"{address[0]}:{address[1]}") as channel:
        call = raft_pb2_grpc.RaftStub(channel).Exchange(
            iter([batch]), metadata=metadata, timeout=SECONDS_MAX
        )
        with suppress(grpc.RpcError):
            list(call)
        code: grpc.StatusCode = call.code()
        return code


def test_with_tls_only_the_certificate_of_a_voter_counts(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    proofs = {
        1: _signed(authority, "node-1"),
        2: _signed(authority, "node-2"),
        3: _signed(authority, "node-9"),  # of the same authority, another node
    }

    async def story() -> None:
        async with running(tmp_path, 3, proofs) as voters:
            await voters.commit("one")
            await async_wait_until(
                lambda: all("one" in voters.machines[one].commands for one in (1, 2))
            )
            assert await voters.leader() != 3
            assert voters.machines[3].applied == []
            target = voters.addresses[1]
            plain = await asyncio.to_thread(_call, target, None)
            assert plain == grpc.StatusCode.UNAVAILABLE

    asyncio.run(story())


def _signed(authority: Authority, name: str) -> QuorumTls:
    signed = authority.sign(name)
    pem = PemContents(
        signed.authority.read_bytes(), signed.certificate.read_bytes(), signed.key.read_bytes()
    )
    return QuorumTls(lambda: pem)


@asynccontextmanager
async def joining(folder: Path, *, secure: bool = False) -> AsyncIterator[Voters]:
    """Three addresses for controllers that join by themselves. None has a folder."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(auto_join, "RETRY_SECONDS", 0.05)
        patch.setattr(auto_join, "REPORT_AFTER_SECONDS", 0)
        async with running(folder, 0) as voters:
            voters.auto_join = auto_join.JoinPolicy()
            voters.addresses = dict(zip((1, 2, 3), _free_addresses(3), strict=True))
            if secure:
                authority = Authority(folder)
                voters.tls = {one: _signed(authority, f"node-{one}") for one in (1, 2, 3)}
            yield voters


def _start_empty(voters: Voters, node_id: int, name: str | None = None) -> RaftMetadataLog:
    voters.format_joiner(node_id, name)
    return voters.start(node_id, name)


async def _reports(log: RaftMetadataLog, text: str) -> None:
    await async_wait_until(lambda: text in str([*log.problems()]), lambda: [*log.problems()])
    assert not log.is_voter


def test_empty_controllers_create_a_quorum_only_if_all_are_empty(tmp_path: Path) -> None:
    async def story() -> None:
        async with joining(tmp_path) as voters:
            _start_empty(voters, 2)
            await _reports(_start_empty(voters, 1), "metadata, and controller 3 does not respond")
            _start_empty(voters, 3)
            await voters.commit("one")
            await voters.applied_everywhere("one")
            await voters.stop(1)
            await voters.stop(2)
            for log in [_start_empty(voters, one, f"new-{one}") for one in (1, 2)]:
                await _reports(log, "controller 3 has metadata")
            await voters.stop(2)
            voters.start(2)  # its disk is found again
            await async_wait_until(lambda: voters.logs[1].is_voter)
            await voters.applied_everywhere("one")

    asyncio.run(story())


def test_a_controller_at_another_address_replaces_only_a_stopped_voter(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    admissions, post = [], VoterThread.post

    def record(thread, event):
        if isinstance(event, VoterJoinRequest):
            admissions.append((thread, event))
        return post(thread, event)

    monkeypatch.setattr(VoterThread, "post", record)

    async def story() -> None:
        async with joining(tmp_path, secure=True) as voters:
            for one in (1, 2, 3):
                _start_empty(voters, one)
            await voters.commit("one")
            await voters.applied_everywhere("one")
            node_id = max({2, 3} - {await voters.leader()})
            old = voters.logs[node_id]
            monkeypatch.setattr(voter_changes, "REPLACE_SILENT_SECONDS", SECONDS_MAX)
            try:
                (voters.addresses[node_id],) = _free_addresses(1)
                new = _start_empty(voters, node_id, "new")
                await _reports(new, "with another disk must stop first")
            finally:
                await old.stop()
            monkeypatch.setattr(voter_changes, "REPLACE_SILENT_SECONDS", 0.1)
            await async_wait_until(lambda: new.is_voter)
            await voters.commit("two")
            await voters.applied_everywhere("two")
            assert voters.machines[node_id].commands == ["one", "two"]

            await voters.remove(node_id)
            await voters.stop(node_id)
            removed = voters.start(node_id, "new")
            await async_wait_until(lambda: "is not a voter" in str(removed.silent_voters()))
            post(*admissions[-1])  # a request to join that was delayed until after the removal
            (voters.addresses[4],) = _free_addresses(1)
            voters.tls[4] = _signed(Authority(tmp_path, "foreign"), "node-4")
            await _reports(_start_empty(voters, 4), "fails the TLS handshake")
            assert set((await voters.voter_set()).ids) == {1, 2, 3} - {node_id}

    asyncio.run(story())
