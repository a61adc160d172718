"""Ottla: a replicated event-streaming cluster that speaks Apache Kafka's wire protocol."""

__version__ = "0.10.0"
