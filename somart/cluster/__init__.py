"""Clustering: membership, the bus, the hash ring and replication (design/replicas.md).

Start with `replication/core.py` for the protocol logic and `bus/server.py` for the transport.
docs/design/replicas.md defines the terms, such as epoch, batch and segment.
"""
