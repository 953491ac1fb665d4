"""Follows values through a program, for the checks and for the access table.

`evaluator` runs code on the symbolic `values`, and records a `trace`. For the checks, `term_graph`
turns its results into `terms`, in which `texts` finds the strings that a value may have, and
`origins` the places that it comes from. See design/compiler.md.
"""
