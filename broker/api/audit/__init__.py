"""The audit log: one JSON line for each refusal, and for each change that a client makes.

audit.py           creates entries from the results of handlers, and from the refusals of dispatch
history.py         the default audit log, which records only changes
changes.py         the table of APIs that change something, and what one change is called
partitions.py      splits a change by the results of its partitions
previous.py        reads the offsets and settings that a change replaces
refusals.py        which resources a response refuses
summary.py         summarizes a change, without secrets
entry.py           the format of one line
audit_queue.py     counts equal entries, and passes lines on without blocking the event loop
unwritten.py       keeps the number of unwritten entries across a restart
series.py          joins events that a client repeats all the time
rotated_file.py    writes the file, and rotates it
topic.py           writes the topic
"""
