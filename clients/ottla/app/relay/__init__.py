"""The code that the outboxes of Django and SQLAlchemy share: their tables, and the relay.

An *outbox* is a table into which an application inserts events within its own database
transactions. The *relay* is a thread that publishes the events of the table to the cluster.
"""
