"""Declares Ottla's own calls.

`table` lists all calls, and `call` describes the request that carries them. A call has a name of
the form ``/FAMILY/ACTION``. The other modules define the arguments and results of one family each.
"""
