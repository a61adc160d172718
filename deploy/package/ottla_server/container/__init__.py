"""Lets the image run in the place of apache/kafka, cp-kafka and Bitnami's image.

The scripts in deploy/image/ call this package. docs/deploy/containers.md describes it for users.

    start.py     starts a node from Kafka's variables and files
    volumes.py   finds the folders for its data
    tools.py     Kafka's tools, as far as health checks and init containers use them
    options.py   the options that these tools share
"""
