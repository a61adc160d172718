"""ApiVersionsRequest, versions 0–5 (flexible from 3).

Generated from api_versions.schema by ottla.protocol.generator; do not edit.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import ClassVar

from ottla.protocol.message import Buffer, Message
from ottla.protocol.wire import (
    MALFORMED,
    long_length,
    long_uvarint,
    malformed,
    skip_tags,
    unknown_version,
    write_uvarint,
)

_pack_ix = struct.Struct(">ix").pack
_unpack_ic = struct.Struct(">iB").unpack_from


@dataclass(slots=True)
class ApiVersionsRequest(Message):
    client_software_name: str = ""
    client_software_version: str = ""
    cluster_id: str | None = None
    node_id: int = -1

    MIN_VERSION: ClassVar[int] = 0
    MAX_VERSION: ClassVar[int] = 5
    FLEXIBLE_VERSION: ClassVar[int | None] = 3

    @classmethod
    def decode(cls, data: Buffer, version: int, offset: int = 0) -> ApiVersionsRequest:
        return cls.decode_from(data, offset, version)[0]

    @classmethod
    def decode_from(cls, data: Buffer, offset: int, version: int) -> tuple[ApiVersionsRequest, int]:
        try:
            if 3 <= version <= 5:
                (message,), end = _read_api_versions_request_flexible(data, offset, 1, version)
            elif 0 <= version <= 2:
                (message,), end = _read_api_versions_request_classic(data, offset, 1, version)
            else:
                raise unknown_version("ApiVersionsRequest", version)
        except MALFORMED as error:
            raise malformed("ApiVersionsRequest", version, error) from error
        if end > len(data):
            raise malformed("ApiVersionsRequest", version, IndexError())
        return message, end

    def _write(self, out: bytearray, version: int) -> None:
        if 3 <= version <= 5:
            _write_api_versions_request_flexible(out, (self,), version)
        elif 0 <= version <= 2:
            _write_api_versions_request_classic(out, (self,), version)
        else:
            raise ValueError(f"ApiVersionsRequest has no version {version}")


def _read_api_versions_request_flexible(
    data: Buffer, position: int, count: int, version: int
) -> tuple[list[ApiVersionsRequest], int]:
    items: list[ApiVersionsRequest] = []
    client_software_name: str
    client_software_version: str
    cluster_id: str | None
    for _ in range(count):
        n = data[position]
        position += 1
        if not 0 < n < 128:
            n, position = long_length(data, position, n, "ApiVersionsRequest.client_software_name")
        end = position + n - 1
        client_software_name = str(data[position:end], "utf-8")
        position = end
        n = data[position]
        position += 1
        if not 0 < n < 128:
            n, position = long_length(
                data, position, n, "ApiVersionsRequest.client_software_version"
            )
        end = position + n - 1
        client_software_version = str(data[position:end], "utf-8")
        position = end
        if version >= 5:
            n = data[position]
            position += 1
            if n > 127:
                n, position = long_uvarint(data, position, n)
            if n == 0:
                cluster_id = None
            else:
                end = position + n - 1
                cluster_id = str(data[position:end], "utf-8")
                position = end
        else:
            cluster_id = None
        if version >= 5:
            node_id, tags = _unpack_ic(data, position)
            position += 5
        else:
            tags = data[position]
            position += 1
            node_id = -1
        if tags:
            position = skip_tags(data, position, tags)
        items.append(
            ApiVersionsRequest(client_software_name, client_software_version, cluster_id, node_id)
        )
    return items, position


def _write_api_versions_request_flexible(
    out: bytearray, items: Sequence[ApiVersionsRequest], version: int
) -> None:
    for item in items:
        raw = item.client_software_name.encode()
        n = len(raw) + 1
        if n < 128:
            out.append(n)
        else:
            write_uvarint(out, n)
        out += raw
        raw = item.client_software_version.encode()
        n = len(raw) + 1
        if n < 128:
            out.append(n)
        else:
            write_uvarint(out, n)
        out += raw
        if version >= 5:
            values_cluster_id = item.cluster_id
            if values_cluster_id is None:
                out.append(0)
            else:
                raw = values_cluster_id.encode()
                n = len(raw) + 1
                if n < 128:
                    out.append(n)
                else:
                    write_uvarint(out, n)
                out += raw
        if version >= 5:
            out += _pack_ix(item.node_id)
        else:
            out.append(0)


def _read_api_versions_request_classic(
    data: Buffer, position: int, count: int, version: int
) -> tuple[list[ApiVersionsRequest], int]:
    items: list[ApiVersionsRequest] = []
    for _ in range(count):
        items.append(ApiVersionsRequest("", "", None, -1))
    return items, position


def _write_api_versions_request_classic(
    out: bytearray, items: Sequence[ApiVersionsRequest], version: int
) -> None:
    pass
