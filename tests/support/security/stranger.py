"""A program that calls the ports between nodes. It needs only grpc, so it also runs in a container.

Standard input is a JSON object:
    calls        [[host:port, path, request, metadata], …]; bytes are in base64
    authority, certificate, key   PEM texts; without `authority`, the program does not use TLS
Standard output is a list with a result for each call: the name of a gRPC status, or the response in
base64.
"""

from __future__ import annotations

import base64
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc

CALL_SECONDS_MAX = 10.0


def main() -> None:
    asked = json.load(sys.stdin)
    pem = [asked.get(name) for name in ("authority", "key", "certificate")]
    credentials = None
    if pem[0] is not None:
        credentials = grpc.ssl_channel_credentials(*(one and one.encode() for one in pem))
    with ThreadPoolExecutor(8) as pool:
        results = list(pool.map(lambda call: result_of(credentials, *call), asked["calls"]))
    json.dump(results, sys.stdout)


def result_of(
    credentials: Any, where: str, path: str, request: str, metadata: dict[str, str]
) -> str:
    options = [("grpc.enable_http_proxy", 0)]
    if credentials is None:
        opened = grpc.insecure_channel(where, options=options)
    else:
        opened = grpc.secure_channel(where, credentials, options=options)
    with opened as channel:
        call: Any = channel.stream_stream(path)(
            iter([base64.b64decode(request)]),
            metadata=[(name, base64.b64decode(value)) for name, value in metadata.items()],
            timeout=CALL_SECONDS_MAX,
        )
        try:
            for response in call:
                return base64.b64encode(response).decode()
        except grpc.RpcError as error:
            return str(error.code().name)  # type: ignore[attr-defined]
        return "OK"


if __name__ == "__main__":
    main()
