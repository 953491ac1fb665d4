"""Finished transactions, merged into the arguments of one commit.

Read `member` first, then `batch` and `locks`.
"""
