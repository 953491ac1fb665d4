"""Logical terms, and the connection to z3.

Read `terms` first, then `solver` and `sums`.
"""
