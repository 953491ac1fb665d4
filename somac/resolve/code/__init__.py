"""Names, calls and effects.

Read `bodies` first, then `name_resolution`, `callgraph` and `effects`.
"""
