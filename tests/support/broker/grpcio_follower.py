"""A follower of one partition, made only of grpcio and of what proto/replication.proto says."""

import itertools
import struct

import grpc

from broker.generated import replication_pb2 as proto

HEADER = struct.Struct(">BII")
CREDIT_BYTES = 256 * 1024


class GrpcioFollower:
    """Keeps partition 0 in memory, in leader epoch 0."""

    def __init__(self, cluster_id, topic_id, *, node_id, broker_epoch):
        self.log, self.log_end_offset, self.high_watermark = bytearray(), 0, 0
        self._topic_id = topic_id
        self._hello = proto.StreamHello(
            protocol_version=2,
            cluster_id=cluster_id,
            follower_id=node_id,
            follower_broker_epoch=broker_epoch,
            credit_bytes=CREDIT_BYTES,
            partition_credit_bytes=CREDIT_BYTES,
        )
        self._requests = 0

    async def follow(self, leader_id, address):
        """Continue at the log end, until the task is cancelled."""
        self._hello.leader_id = leader_id
        async with grpc.aio.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
            calls = {}
            for kind in itertools.cycle((proto.STREAM_KIND_IN_SYNC, proto.STREAM_KIND_CATCH_UP)):
                if kind not in calls:
                    calls[kind] = await self._open(channel, kind)
                await self._copy_until_sent_elsewhere(calls[kind])

    async def _open(self, channel, kind):
        self._hello.kind = kind
        call = channel.stream_stream("/ottla.replication.v1.Replication/Stream")()
        await call.write(self._hello.SerializeToString())
        assert proto.StreamWelcome.FromString(await call.read()).leader_id == self._hello.leader_id
        return call

    async def _copy_until_sent_elsewhere(self, call):
        await call.write(self._subscribe())
        while True:
            responses = []
            for kind, number, body in _frames(await call.read()):
                if kind == proto.OTHER_STREAM:
                    return
                responses.append(self._receive(kind, number, body))
            await call.write(b"".join(responses) or _frame(proto.HEARTBEAT, 0, b""))

    def _subscribe(self):
        self._requests += 1
        broker_epoch, last_epoch = self._hello.follower_broker_epoch, 0 if self.log else -1
        fields = self._topic_id, 0, 0, broker_epoch, self.log_end_offset, last_epoch, 0
        return _frame(proto.SUBSCRIBE, self._requests, struct.pack(">16siiqqiq", *fields))

    def _receive(self, kind, number, body):
        if kind in (proto.DATA, proto.LONG_DATA):
            position, self.high_watermark, _ = struct.unpack_from(">qqq", body)
            assert position == self.log_end_offset
            start = 24 if kind == proto.DATA else 26 + int.from_bytes(body[24:26])
            self._append(body[start:])
            return _frame(proto.ACKNOWLEDGE, number, struct.pack(">q", self.log_end_offset))
        if kind == proto.SUBSCRIBED:
            (number,) = struct.unpack_from(">I", body)
            return _frame(proto.ACKNOWLEDGE, number, struct.pack(">q", self.log_end_offset))
        if kind == proto.STATE:
            self.high_watermark, _ = struct.unpack(">qq", body)
        else:
            assert kind == proto.HEARTBEAT, proto.FrameKind.Name(kind)
        return b""

    def _append(self, batches):
        self.log += batches
        while batches:
            base_offset, length, last_offset_delta = struct.unpack_from(">qi11xi", batches)
            self.log_end_offset = base_offset + last_offset_delta + 1
            batches = batches[12 + length :]


def _frame(kind, number, body):
    return HEADER.pack(kind, number, len(body)) + body


def _frames(message):
    while message:
        kind, number, size = HEADER.unpack_from(message)
        yield kind, number, message[HEADER.size : HEADER.size + size]
        message = message[HEADER.size + size :]
