"""Reads rows before a handler needs them, in few round trips.

Read `read_ahead` first, then `rehearsal` and `batching`.
"""
