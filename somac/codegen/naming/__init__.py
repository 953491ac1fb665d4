"""The routines of a program, and the Python name of everything.

Read `routines` first, then `names`, `variable_names` and `value_names`.
"""
