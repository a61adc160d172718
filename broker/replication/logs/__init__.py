"""Opens and removes the logs of this broker's replicas."""
