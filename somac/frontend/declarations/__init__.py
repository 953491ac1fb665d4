"""Turns policies, rules, settings and migrations into plainer constructs.

Read `row_rules` first, then `foreign_keys`, `policies` and `migrations`.
"""
