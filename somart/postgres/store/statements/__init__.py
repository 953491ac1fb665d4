"""Reads all that a read-only handler needs in one prepared statement (design/postgres.md).

Read `handlers` first, then `builder`, `sender` and `reader`.
"""
