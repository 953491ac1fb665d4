"""Advice (codes `A…`), which is printed on stderr and not counted in the summary."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.builtins import BUILTINS
from ...frontend.diagnostics import Diagnostic
from ...frontend.printer import expr_text
from ...frontend.program import sections
from ...frontend.slot_operations import OPERATIONS
from ...frontend.spelling import nearest
from ...resolve.bodies import Body
from ...resolve.call_syntax import calls
from ...resolve.index_queries import analyze_queries
from ...resolve.name_resolution import BuiltinCall
from ..context import CheckContext, advice
from ..duplicate_declarations import duplicate_handlers

# variants that `trace()` returns
TRACED = frozenset(["Transition", "Think", "ToolCall", "Approval"])


def advise(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the advice about cells, then the advice about each body in order."""
    yield from duplicate_handlers(context.program)
    for cell in context.program.all_cells:
        yield from _handlers(cell)
    families: set[str] = set()
    for body in context.bodies:
        nodes = context.nodes(body.root)
        yield from _families(context, body, families)
        if body.kind == "invariant" and _never_false(body.root):
            yield advice(
                "A307",
                f"invariant of cell '{body.cell.name}' has no effect: it is never false",
                body.root,
                "use a comparison, such as `slot.len <= 100`",
            )
        if not body.native:
            yield from _late_conditions(context, body)
            yield from _divisions(context, nodes)
            yield from _lost_pairs(nodes)
        yield from _patterns(context, nodes)


def _handlers(cell: n.Cell) -> Iterator[Diagnostic]:
    for handler in sections(cell, n.Handler):
        info = BUILTINS.get(handler.name)
        if info is None or info.lambda_only or info.late or not info.supported:
            continue
        if len(handler.params) >= info.min_args:
            yield advice(
                "A304",
                f"handler '{handler.name}' of cell '{cell.name}' is shadowed by a builtin: calls"
                " in Soma code resolve to the builtin",
                handler,
                f'rename `on {handler.name}`, or call it with delegate("{cell.name}",'
                f' "{handler.name}", …)',
            )


def _families(context: CheckContext, body: Body, families: set[str]) -> Iterator[Diagnostic]:
    for name, args, node in calls(context.resolution.nodes(body)):
        target = context.resolution.call(body, node, name, args)
        info = target.builtin if isinstance(target, BuiltinCall) else None
        if info is None or info.supported:
            continue
        if name not in families:
            families.add(name)
            yield advice(
                "A305",
                f"'{name}' belongs to the family of {info.family}, which are not part of"
                " Soma: calling it fails at run time",
                node,
                f"remove `{name}`, or catch the error: `try {{ {name}(…) }}`",
            )


def _never_false(root: n.Node) -> bool:
    """Return whether an invariant evaluates to a non-Bool value. Only `false` violates one."""
    if isinstance(root, n.Field | n.Method):
        operation = OPERATIONS.get(root.name)
        return operation is not None and operation.result in ("Nat", "List", "String")
    if isinstance(root, n.Binary):
        return root.op in "+-*/%"
    return isinstance(root, n.Int | n.Float | n.Str | n.Duration | n.Percent | n.ListLit | n.Unit)


def _divisions(context: CheckContext, nodes: tuple[n.Node, ...]) -> Iterator[Diagnostic]:
    for node in nodes:
        if not (isinstance(node, n.Assign) and context.program.truncates(node)):
            continue
        if not isinstance(node.divisor, n.Float):
            yield advice(
                "A303",
                f"'{_format_assignment(node)}' truncates when both sides are Int,"
                " unlike '/' elsewhere",
                node,
                f"write `{node.name} = idiv({node.name}, …)` for integer division",
            )


def _late_conditions(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    for node, condition in analyze_queries(context.program).late(body):
        text = expr_text(condition)
        yield advice(
            "A360",
            f"this query scans every row, because `{text}` is not the first condition",
            node,
            f"start the lambda with `{text} && …` so that it can use an index",
        )


def _format_assignment(node: n.Assign) -> str:
    return f"{node.name} /= …" if node.op == "/=" else f"{node.name} = {node.name} / …"


def _lost_pairs(nodes: tuple[n.Node, ...]) -> Iterator[Diagnostic]:
    for node in nodes:
        if not isinstance(node, n.Assign) or node.op != "=" or not isinstance(node.value, n.Pipe):
            continue
        left, right = node.value.left, node.value.right
        if (
            isinstance(left, n.Name)
            and left.name == node.name
            and isinstance(right, n.Call)
            and right.name == "with"
            and len(right.args) > 2
        ):
            yield advice(
                "A310",
                f"'{node.name} = {node.name} |> with(…)' sets only the first key",
                node,
                f"write `{node.name} = with({node.name}, …)` to set all keys",
            )


def _patterns(context: CheckContext, nodes: tuple[n.Node, ...]) -> Iterator[Diagnostic]:
    variants = context.program.variants
    known = variants.keys() | TRACED
    for node in nodes:
        if isinstance(node, n.VariantPattern) and node.name not in known:
            near = nearest(node.name, variants)
            yield advice(
                "A308",
                f"pattern '{node.name}' matches nothing: no `cell type` declares this variant",
                node,
                f"write `{near}`" if near else f"declare variant '{node.name}' in a `cell type`",
                f"did you mean '{near}'?" if near else None,
            )
