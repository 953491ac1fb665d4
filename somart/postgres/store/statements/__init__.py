"""Reads all that a read-only handler needs in one prepared statement (design/postgres.md)."""
