"""Ranges of rows, and what a node knows of them without a round trip.

Read `ranges` first, then `cache` and `write_log`.
"""
