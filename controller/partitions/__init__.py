"""The policies that choose the replicas and the leader of a partition. Pure."""
