"""Finds the code that behaves differently because a type is lost.

Read `lost_types` first, then `exact_rules`.
"""
