"""`soma migrate`, `soma export` and `soma import`.

Read `migrate` first, then `migrate_write` and `export`.
"""
