"""Sends batches to the database, and tells the other nodes.

Read `committer` first, then `commit_lane` and `plain_commit`.
"""
