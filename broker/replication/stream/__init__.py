"""What both ends of a replication stream share: its frames, transport and truncation rule."""
