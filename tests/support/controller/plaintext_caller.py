class PlaintextCaller:
    """A `Caller` that cannot prove anything, as on a listener without TLS."""

    def identity_fault(self, node_id):
        return None
