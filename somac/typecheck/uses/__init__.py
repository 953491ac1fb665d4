"""Traces typed values to their sources and their uses.

Read `hidden_types` first, then `lost_types`.
"""
