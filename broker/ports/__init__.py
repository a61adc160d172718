"""The code that all listeners share: addresses, accepting connections, and limits per client."""
