"""Brings rows back from a backup (design/import-behaviour.md).

Read `recovery` first, then `selection`, `tenant_rows` and `copied_tables`.
"""
