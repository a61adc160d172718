"""What only a follower does: it connects to its leaders, and appends what they send."""
