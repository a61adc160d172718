"""The archive coordinator, which writes the archive manifests and maintains their objects.

An *archive manifest* is the object that lists the archive's records at one moment.
"""
