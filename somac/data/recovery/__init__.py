"""Brings rows back from a backup (design/schemas.md).

Read `recovery` first, then `selection`, `tenant_rows`, `copied_tables`, `cleared_links` and
`undeclared_tables`.
"""
