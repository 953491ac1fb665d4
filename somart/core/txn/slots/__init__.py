"""Slots, with their keys, indexes and prepared queries.

Read `slot` first, then `slot_decl`, `slot_index` and `prepared_queries`.
"""
