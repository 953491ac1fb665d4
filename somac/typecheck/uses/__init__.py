"""Traces typed values to their sources and their uses.

Read `result_sources` first, then `hidden_types` and `lost_types`.
"""
