"""Reuses the generated code of the cells that an edit cannot have changed (design/compiler.md).

Read `cell_cache` first, then `parts`, `summaries` and `digests`.
"""
