"""The schema registry's web process on a fake node."""

import json

import msgspec

from broker.http.site import messages
from broker.web.exchange import Exchange
from broker.web.registry.app import SchemaRegistryApp
from broker.web.registry.replica import RegistryStateCopy

DECODER = msgspec.msgpack.Decoder(tuple[int, int, messages.WebMessage])
ID = {"name": "id", "type": "long"}
NOTE = {"name": "note", "type": "string"}


def record(*fields, name="Order"):
    return json.dumps({"type": "record", "name": name, "fields": fields})


class Broker:
    """A web process and its node. Brokers may share a log, which is read in small pages."""

    def __init__(self, log=None):
        self.log, self.log_id = [] if log is None else log, b"first"
        self.registry = SchemaRegistryApp(RegistryStateCopy())
        self.hidden = set()
        self.before_call = lambda call: None
        self.has_leader = True

    def ask(self, method, target, body=None):
        """Returns the response, or the code of an error. `message` is the error's text."""
        path, _, query = target.partition("?")
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        request = messages.Request(
            *(method, path, query.encode(), {}, data, "127.0.0.1", "User:a", False, ""),
            timestamp_ms=1,
            metadata_offset=len(self.hidden),
            schemas_end=(self.log_id, len(self.log)) if self.has_leader else None,
        )
        responses = []

        def send(frame):
            _, call_id, call = DECODER.decode(frame[messages.FRAME_LENGTH_PREFIX_BYTES :])
            if isinstance(call, messages.Respond):
                responses.append(call)
                return
            self.before_call(call)
            result = self._serve(call)
            failure = result if isinstance(result, messages.Failure) else None
            raw = msgspec.Raw(msgspec.msgpack.encode(result))
            exchange.on_reply(call_id, messages.Reply(request.metadata_offset, raw, failure))

        exchange = Exchange(1, request, send)
        self.registry.serve(exchange)
        [response] = responses
        found = json.loads(response.body)
        if response.status == 200:
            return found
        assert str(found["error_code"]).startswith(str(response.status))
        self.message = found["message"]
        return found["error_code"]

    def _serve(self, call):
        if isinstance(call, messages.CheckRights):
            return [name not in self.hidden for name in call.names]
        if isinstance(call, messages.RequireRight):
            return messages.Failure(403, f"no right on {call.name}", None, {})
        if not self.has_leader:
            return messages.Failure(503, "no leader", None, {})
        start = call.offset if call.log_id == self.log_id else 0
        fits = isinstance(call, messages.AppendSchemas) and (call.log_id, call.offset) == (
            self.log_id,
            len(self.log),
        )
        self.log += call.records if fits else []
        end = min(start + 2, len(self.log))
        page = [(offset, *self.log[offset]) for offset in range(start, end)]
        return messages.SchemaRecords(self.log_id, page, end, end < len(self.log), fits)

    def get(self, target):
        return self.ask("GET", target)

    def register(self, subject, schema, query="", **fields):
        """Returns (id, version), or the code of an error."""
        found = self.ask(
            "POST", f"/subjects/{subject}/versions{query}", {"schema": schema, **fields}
        )
        return found if isinstance(found, int) else (found["id"], found["version"])

    def store(self, subject, schema_id, schema, version=1, **fields):
        """Write a version as another registry does."""
        key = {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
        value = {"id": schema_id, "schema": schema, **fields}
        self.log.append((json.dumps(key).encode(), json.dumps(value).encode()))

    def configure(self, subject, **config):
        assert self.ask("PUT", f"/config/{subject}", config) == {
            name: value for name, value in config.items() if value is not None
        }


def uses(name, subject, version=1):
    return {"references": [{"name": name, "subject": subject, "version": version}]}
