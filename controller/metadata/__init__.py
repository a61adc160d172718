"""The cluster's metadata: its state, its records, their encoding, and the rules of each
`metadata.version`.
"""
