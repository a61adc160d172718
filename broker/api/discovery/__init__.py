"""Decides which brokers and addresses the responses report to a client."""
