"""The commands that maintain a running cluster: brokers, quorum, clock, disks and upgrades."""
