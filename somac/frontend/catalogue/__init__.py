"""The tables of builtins, annotations, operators and slot operations.

Read `builtin_table` first, then `builtin_traits`, `builtins` and `slot_operations`.
"""
