"""The archive coordinator, which writes the manifests and maintains their objects."""
