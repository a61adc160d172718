"""Kafka's wire protocol: the table of APIs and one generated module per message.

`api` lists every API and its versions, and `header` has the two headers. `messages` contains the
codecs, which are generated from the tables in `schemas` (see README.md).
"""
