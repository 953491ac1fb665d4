"""Deterministic simulation: production nodes in one process, with virtual time and faults."""
