"""The code that the outboxes of Django and SQLAlchemy share: their tables, and the relay.

The *relay* is a thread that publishes the events of the table to the cluster.
"""
