"""Turns pipes into calls, so that later phases see one form.

    rows |> filter(is_open) |> len

becomes `len(filter(rows, is_open))`, in which both calls are `piped` and know their `stage`.
"""

from dataclasses import replace

from .. import nodes as n


def pipe_as_call(node: n.Node) -> n.Node:
    """Return the call that `node` makes if it is a pipe into a function, or else `node`."""
    match node:
        case n.Pipe(_, n.RecordBuilder() | n.Merge()):
            return node
        case n.Pipe(value, n.Call(piped=False) as stage):
            args = (value, *stage.args)
            return replace(stage, args=args, piped=True, stage=stage.span, span=node.span)
        case n.Pipe(value, n.Name(name) as stage):
            return n.Call(name, (value,), piped=True, bare=True, stage=stage.span, span=node.span)
    return node


def as_written(node: n.Expr) -> n.Expr:
    """Return the pipe that a piped call was written as, or else `node`."""
    if not (isinstance(node, n.Call) and node.piped):
        return node
    call = replace(node, args=node.args[1:], piped=False, stage=None, span=node.site)
    stage = n.Name(node.name, span=node.site) if node.bare else call
    return n.Pipe(node.args[0], stage, span=node.span)
