"""The handlers of Ottla's own calls.

A call is named ``/FAMILY/ACTION``, and `ottla.protocol.calls.table` declares it. Each family has a
module here, with a tuple `HANDLERS`. serving.py checks the rights and runs a handler.
"""
