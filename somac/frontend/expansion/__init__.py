"""Expands constants, defaults, type aliases and derived records.

Read `constants` first, then `constant_evaluator`, `type_forms` and `derived_records`.
"""
