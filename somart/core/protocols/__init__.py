"""Distributed protocols without I/O: Raft, replica state, the wire format and conflict
resolution."""
