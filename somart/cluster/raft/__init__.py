"""Raft (Ongaro 2014): the sans-I/O core and the service that drives it."""
