"""The routines of a program, and the Python name of everything.

Read `routines` first, then `names` and `variable_names`.
"""
