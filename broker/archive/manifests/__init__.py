"""The archive coordinator, which writes the archive manifests and maintains their objects."""
