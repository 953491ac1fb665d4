"""Sans-I/O replication of eventual and causal memory (design/replicas.md). Start with `core.py`."""
