"""The Django models of the outbox's tables. `ottla.app.relay.tables` has the SQL that uses them.

An *outbox* stores events in the same database transaction as the application's changes. A
background *relay* then publishes the events to the cluster.
"""

from django.db import models

from ottla.app.relay.tables import EVENTS, LEASE


class OutboxEvent(models.Model):
    """An event that the relay has not sent yet."""

    id = models.BigAutoField(primary_key=True)
    event_id = models.CharField(max_length=36)
    topic = models.CharField(max_length=249)
    record_key = models.BinaryField(null=True)
    record_value = models.BinaryField(null=True)
    headers = models.TextField()
    timestamp_ms = models.BigIntegerField(null=True)

    class Meta:
        db_table = EVENTS


class OutboxRelay(models.Model):
    """The lease that chooses one relay among all processes of an outbox."""

    id = models.IntegerField(primary_key=True)
    name = models.CharField(max_length=255)
    owner = models.CharField(max_length=32)
    beat = models.BigIntegerField()

    class Meta:
        db_table = LEASE
