"""The traps that show in the syntax alone. These rules read the files as they were written."""

import re
from collections.abc import Callable, Hashable, Iterable, Iterator
from itertools import pairwise

from ...frontend import nodes as n
from ...frontend.catalogue.operators import COMPARISONS
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import sections
from ...frontend.syntax.foreign_syntax import code_only
from ...frontend.syntax.printer import number_text
from ...frontend.text_edits import Edit
from ..context import CheckContext
from .findings import trap

_NEUTRAL = {"+": ("0", "0.0", '""', "[]"), "-": ("0", "0.0"), "*": ("0", "1"), "/": ("0",)}
"""For each operator, the left operands that make sense only as the default of a `??`."""
_SIGN_ON_NEW_LINE = re.compile(r"\n[ \t]*-\(*\Z")
_NAME_IN_BRACES = re.compile(r"\{ *[a-z_]\w* *\}")
_BROKEN_AFTER_WORD = re.compile(r"\w+[ \t]*(?://.*)?\n")


def check_syntax(context: CheckContext) -> Iterator[Diagnostic]:
    """Apply each rule to the nodes of its class."""
    modules = context.program.modules
    cells = (*module.cells for module in modules)
    yield from _repeated(((cell.kind, cell.name), f"cell '{cell.name}'", cell) for cell in cells)
    for module in modules:
        skipped: set[int] = set()  # properties and promises may have percentages
        for node in context.nodes(module):
            if type(node) in (n.Property, n.Promise):
                skipped.update(map(id, context.nodes(node)))
            elif type(node) in _RULES and id(node) not in skipped:
                yield from _RULES[type(node)](node)


def _binary(node: n.Binary) -> Iterator[Diagnostic]:
    left, right, span = node.left, node.right, node.span
    if node.op == "-" and _SIGN_ON_NEW_LINE.search(
        span.source.text, left.span.end, right.span.start
    ):
        message = "this `-` subtracts from the previous line"
        yield trap("A431", message, right, "write `return -…`, or put a space after the `-`")
    if node.op != "??":
        return
    if isinstance(left, n.Binary) and left.op != "??" and left.span.start == span.start:
        message = f"`??` applies to the result of `{left.op}`, which is never `()`"
        yield trap("A420", message, node, f"write `({left.right.span.text} ?? {right.span.text})`")
    elif isinstance(right, n.Binary) and right.span.end == span.end:
        inner = right
        while isinstance(inner.left, n.Binary):
            inner = inner.left
        default = inner.left.span.text
        if right.op in COMPARISONS or default in _NEUTRAL.get(inner.op, ()):
            message = (
                f"`{right.op}` applies only to the default: this is `… ?? ({right.span.text})`"
            )
            fix = f"write `({left.span.text} ?? {default})`, or put the default in parentheses"
            yield trap("A420", message, node, fix)


def _continued(node: n.Call | n.Return) -> Iterator[Diagnostic]:
    if _BROKEN_AFTER_WORD.match(node.span.source.text, node.span.start, node.span.end):
        message = "this `return` returns the value on the next line"
        if isinstance(node, n.Call):
            message = f"the `(` on the next line calls `{node.name}`"
        yield trap("A431", message, node, "join the lines if they are one statement")


def _block(node: n.Block) -> Iterator[Diagnostic]:
    for before, after in pairwise(node.statements):
        is_subtraction = after.span.source.text.startswith("- ", after.span.start)
        if is_subtraction and isinstance(before, n.ExprStmt):
            message = "this `-` starts a new statement, and does not subtract from the call"
            yield trap("A431", message, after, "move the `-` to the end of the previous line")


def _name_in_braces(node: n.Lambda | n.Arm) -> Iterator[Diagnostic]:
    match body := node.written if isinstance(node, n.Lambda) else node.body:
        case n.Block((n.ExprStmt(n.Name(name)),)) if _NAME_IN_BRACES.fullmatch(body.span.text):
            message = f"`{{ {name} }}` is a block here, so its value is `{name}` and not a record"
            fix = f"write `{{ {name}: {name} }}` for a record, or remove the braces"
            yield trap("A483", message, body, fix)


def _percent(node: n.Percent) -> Iterator[Diagnostic]:
    number, fraction = number_text(node.value), number_text(node.value / 100)
    message = f"`{node.text}` is {number}, not {fraction}"
    yield trap("A430", message, node, f"write `{fraction}` or `{number}`")


def _repeated(entries: Iterable[tuple[Hashable, str, n.Node]]) -> Iterator[Diagnostic]:
    seen: set[Hashable] = set()
    for key, what, node in entries:
        if key in seen:
            message = f"{what} is given twice, and one hides the other"
            yield trap("A432", message, node, "remove, rename or merge one of them")
        seen.add(key)


def _record(node: n.Record) -> Iterator[Diagnostic]:
    return _repeated((key, f"field '{key}'", one) for key, one in node.fields if key != n.SHARED)


def _cell(cell: n.Cell) -> Iterator[Diagnostic]:
    settings = (*scale.entries for scale in sections(cell, n.Scale))
    yield from _repeated((one.key, f"`{one.key}`", one) for one in settings)
    yield from _repeated(
        (m.name, f"state machine '{m.name}'", m) for m in sections(cell, n.Machine)
    )


def _machine(machine: n.Machine) -> Iterator[Diagnostic]:
    yield from _repeated_words(machine, r"\b(initial)\s*:")
    seen: dict[tuple[str, str], n.Transition] = {}
    for one in machine.transitions:
        first = seen.get((one.source, one.target)) or seen.get(("*", one.target))
        if first is not None and (first.guard, first.effect) != (one.guard, one.effect):
            message = f"this transition is never taken: `{first.source} -> {first.target}` is first"
            yield trap("A427", message, one, "combine the guards with `||`, or put `*` last")
        seen.setdefault((one.source, one.target), one)
        if one.guard or one.effect:
            yield from _repeated_words(one, r"\b(guard|effect)\s*\{")


def _repeated_words(node: n.Node, pattern: str) -> Iterator[Diagnostic]:
    """Report the clauses directly in the braces of `node`, of which the parser keeps the last."""
    if len(re.findall(pattern, node.span.text)) < 2:
        return
    depth, words = 0, []
    for found in re.finditer(pattern + "|[{}]", code_only(node.span.text)):
        words += [found[1]] if found[1] and depth == 1 else []
        depth += found[0].count("{") - found[0].count("}")
    yield from _repeated((word, f"`{word}`", node) for word in words)


def _timer(node: n.Every | n.After) -> Iterator[Diagnostic]:
    if found := re.match(r"\w+\s+([0-9]+)(?![\w.])", node.span.text):
        at = node.span.start + found.end()
        message = f"this {found[1]} is in seconds, but other numbers are milliseconds"
        yield trap("A430", message, node, f"write `{found[1]}s`", Edit(at, at, "s"))


_RULES: dict[type[n.Node], Callable[..., Iterator[Diagnostic]]] = {
    n.Binary: _binary,
    **dict.fromkeys((n.Call, n.MapLit, n.Update, n.Merge), _continued),
    n.Return: _continued,
    n.Block: _block,
    n.Lambda: _name_in_braces,
    n.Arm: _name_in_braces,
    n.Percent: _percent,
    n.Record: _record,
    n.Cell: _cell,
    n.Machine: _machine,
    n.Every: _timer,
    n.After: _timer,
}
