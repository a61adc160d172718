"""A broker's part in backups and tiered storage. Loaded only if the cluster has an archive.

The *archive* is the folder or bucket that stores a cluster's backups and tiered records.
"""
