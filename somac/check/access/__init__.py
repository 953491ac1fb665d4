"""What policies ask of a caller, compared with what a call knows of it (design/access-control.md).

`value_shapes` reduces the values of `somac/flow/calls.py` to `condition_shapes`, and `call_shapes`
does so for a whole call. Each other module finds one kind of fault, which `contracts` reports.
"""
