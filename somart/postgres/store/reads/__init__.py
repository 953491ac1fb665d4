"""The reads of running handlers.

Read `reader` first, then `fetcher` and `snapshots`.
"""
