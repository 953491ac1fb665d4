"""Turns policies, tenants, rules, settings and migrations into plainer constructs.

Read `row_rules` first, then `foreign_keys`, `policies`, `tenant_slots` and `migrations`.
"""
