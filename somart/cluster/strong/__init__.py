"""Strongly consistent memory: transactions are ordered by Raft."""
