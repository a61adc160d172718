"""Runs listeners with `queue=True` in share groups (KIP-932).

confluent-kafka's share consumer cannot renew a lock, cannot poll before all its records are
acknowledged, and receives whole batches of up to 10,000 records. Each release or expired lock
brings a record closer to the broker's delivery limit.

So a listener never releases a record to the broker, and only *accepts* records, which acknowledges
them as processed. If a record has to wait, for a retry or for a worker, the listener *postpones*
it: it writes a copy to a retry topic, and accepts the record. A second share group reads the
copies. A record is accepted only after the cluster has its answer (the handler's result), its copy
or its dead letter.

`jobs` has the rules, `delivery` applies them to the records of one poll, and `runner` polls.
"""
