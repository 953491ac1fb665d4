"""Follows values through a program, for the checks and for the access table.

`evaluator` runs code on the symbolic `values`, and records a `trace`. See design/compiler.md.
"""
