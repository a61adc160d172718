"""The parts of `ShareConsumer` (KIP-932)."""
