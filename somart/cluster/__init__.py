"""Clustering: membership, the bus, the hash ring and replication (decision 012).

Start with `replication/core.py` for the protocol logic and `bus/server.py` for the transport.
docs/internals/cluster-internals.md defines the terms, such as epoch, batch and segment.
"""
