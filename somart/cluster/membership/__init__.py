"""Cluster membership and failure detection (SWIM), without I/O."""
