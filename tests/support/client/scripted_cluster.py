"""A substitute for the client's `Cluster`, for tests of single administrative requests."""

from ottla.client.errors import ConnectionLostError
from ottla.core.errors import ProtocolError


class ScriptedCluster:
    """Loses the connection `losses` times, and then returns the responses in turn."""

    def __init__(self, *responses, losses=0):
        self.responses = list(responses)
        self.losses = losses
        self.asked = []
        self.keys_asked = []
        self.brokers_asked = []
        self.timeouts = []

    def ask(self, key, request, response_type):
        self.keys_asked.append(key)
        self.asked.append(request)
        if self.losses:
            self.losses -= 1
            raise ConnectionLostError("lost")
        return self.responses.pop(0)

    def metadata(self, topics):
        pass

    def connection(self, node_id, timeout_ms=None):
        self.brokers_asked.append(node_id)
        return self

    def request(self, key, request, response_type, *, timeout_ms):
        return self.ask(key, request, response_type)

    def retry(self, what, attempt, timeout_ms=None):
        self.timeouts.append(timeout_ms)
        while True:
            try:
                return attempt()
            except ConnectionLostError:
                continue
            except ProtocolError as error:
                if not error.retriable:
                    raise
