"""Decodes and finds records, for the console, the HTTP API and the command line.

    log = TopicLog(cluster, "orders")
    wanted = Filter(Decoder("orders", cluster), text="Müller")
    scan = Scan(log, log.ranges([0, 1, 2]), wanted, newest_first=True)
    while not scan.is_done:
        for record in scan.step(limit=100):
            print(wanted.decoder.value(record).text)

A `Decoder` turns bytes into what their producer meant. A `Filter` matches what the decoder shows,
and its sieve rules out most bytes without decoding them. A `Scan` reads a `TopicLog` in steps.
language.py parses the text of a filter into the conditions of conditions.py.
"""

from ottla.tools.search.decoder import FORMATS, Decoder
from ottla.tools.search.filter import Filter
from ottla.tools.search.scan import Scan
from ottla.tools.search.schemas import Schemas
from ottla.tools.search.shown import Shown
from ottla.tools.search.topic_log import TopicLog

__all__ = ["FORMATS", "Decoder", "Filter", "Scan", "Schemas", "Shown", "TopicLog"]
