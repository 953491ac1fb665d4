"""Stateless nodes on PostgreSQL: the store, sharding, links between nodes, and workers."""
