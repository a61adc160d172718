"""The commands that move replicas and leaders between brokers."""
