"""Many processes as one: membership, the bus, the ring, replication (docs/decisions/012).

Begin with `core.py`, which decides, and `cluster/bus/server.py`, which moves bytes. What this
folder means by life, batch, segment, aside and others stands in docs/architecture.md, "Words of
`somart/cluster`".
"""
