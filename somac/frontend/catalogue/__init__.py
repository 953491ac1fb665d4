"""The tables of builtins, annotations, operators and slot operations.

Read `builtin_table` and `builtin_traits` first, then `builtins` and `slot_operations`.
"""
