"""Compares two versions of a slot's policies for all callers and rows (design/access-control.md).

Read `widening` first. `rows` describes an access, `standing` evaluates the policies for it, and
`queries` asks the solver.
"""
