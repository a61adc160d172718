"""Promotion, failover and reversal, which change the cluster that accepts writes."""
