"""Gives the stages of a statement's pipeline lines of their own, since errors are located by line.

    let n = text                    _stage = std.split(text, ",")
        |> split(",")       →       _stage_2 = std.map(_stage, f)
        |> map(f)                   n = std.sum(_stage_2)
        |> sum()

The stages of a query stay one expression, of which only the later lambdas get lines.
"""

from __future__ import annotations

from collections.abc import Callable

from ...frontend import nodes as n
from ...frontend.source import Span
from ...frontend.typed_literals import is_inline_list
from ..py_expr import PyExpr
from .state import Lowering


def separate_stages(lowering: Lowering, value: n.Node) -> None:
    """Record the parts of the pipeline that `value` starts with, if any, for `lower_stage`."""
    stages = _stages(value)
    following: Span | None = None
    query: list[n.Call] = []
    for stage in stages:
        is_query = stage in lowering.queries
        if not (query and is_query):
            _separate_lambdas(lowering, query)
            query = []
            if not is_query or following:
                lowering.stages[id(stage)] = stage.site, following
        query += [stage] if is_query else []
        following = stage.site
    _separate_lambdas(lowering, query)
    source = stages[-1].args[0] if stages and not query else None
    if isinstance(source, n.Call) and not is_inline_list(source):
        lowering.stages[id(source)] = source.site, following


def _stages(value: n.Node) -> list[n.Call]:
    """Return the stages of the pipeline that is evaluated first in `value`, from the last."""
    while True:
        match value:
            case n.Binary(_, first) | n.Field(first) | n.Method(first) | n.Propagate(first):
                value = first
            case _:
                break
    stages = []
    while isinstance(value, n.Call) and value.piped:
        stages.append(value)
        value = value.args[0]
    return stages


def _separate_lambdas(lowering: Lowering, query: list[n.Call]) -> None:
    # A fixed plan usually replaces its query, which must then cost nothing.
    if any(map(lowering.queries.has_fixed_plan, query)):
        return
    for stage in query[:-1]:
        for function in (arg for arg in stage.args if isinstance(arg, n.Lambda)):
            lowering.stages[id(function)] = stage.site, query[-1].site


def lower_stage(lowering: Lowering, node: n.Node, lower: Callable[[n.Node], PyExpr]) -> PyExpr:
    """Lower a recorded part, and emit its line unless it is the last stage."""
    own, following = lowering.stages.pop(id(node))  # key methods and plans lower it again
    lowering.out.span = own
    value = lower(node)
    if node not in lowering.queries:  # a query is located at its first stage
        lowering.out.span = own
    if following is None or value.error:
        return value
    if value.text not in lowering.filtered:  # such a filter cannot fail, and joins the next loop
        value = lowering.spill(value, "stage")
    lowering.out.span = following
    return value
