"""The limits of the access table. They count work and never time, so the file is reproducible."""

NODES_PER_ROUTE = 100_000
"""The syntax nodes after which the further calls of a route are fingerprinted from their source."""
