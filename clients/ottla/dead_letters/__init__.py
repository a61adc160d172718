"""Dead letters: their headers, and how `ottla dlt` reads and retries them.

A *dead letter*, or *letter*, is a record in a dead letter topic. It describes a record that a
consumer failed to process, and usually contains a copy of it.
"""
