"""Sans-I/O replication of eventual and causal memory (decision 012). Start with `core.py`."""
