"""Symbolic values, tables and states.

Read `values` first, then `tables` and `state`.
"""
