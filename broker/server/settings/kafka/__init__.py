"""Converts the whole configuration of a Kafka node into Ottla's settings. Pure.

    variables.py     Kafka's properties from the variables of its container images
    conversion.py    `convert`: the order of the steps, single values, and the final check
    draft.py         the state that the steps share
    listeners.py     the listeners of clients
    quorum.py        the roles, the controllers, and the listeners between nodes
    security.py      certificates, SASL, users and the authorizer
    report.py        a conversion as the text of a settings file

A conversion reports *problems*, which the user must fix, and informational *notes*. Neither
contains a secret. A result without problems passes all of a node's settings checks except those
that read files, which are not run. It is also at least as secure as the Kafka configuration.
"""
