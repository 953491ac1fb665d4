"""The lint rules, and the pass that applies them to a program's own files."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.slot_operations import OPERATIONS
from ..frontend.program import LIVE_KINDS, Program, handlers_of, sections
from ..resolve.code.bodies import statement_bodies
from ..typecheck.context import quoted
from ..typecheck.model import Absence
from ..workflows.sequential import without_generated_code
from .findings import INFO, WARNING, Lint, LintContext

KEEPS = [name for name, one in OPERATIONS.items() if one.name in ("set", "append")]

CHAIN = 3  # The number of tests of one variable at which `match` reads better.
LITERALS = n.Int | n.Float | n.Str | n.Bool | n.Unit | n.Duration | n.Percent


def unchecked_get(context: LintContext) -> Iterator[Lint]:
    """Report each `get` whose result, according to the type checker, is used without a test.

    These are the ones that `check` reports, and those on slots with no specific value type.
    """
    for node in filter(context.types.is_used_untested, context.nodes):
        is_typed = context.types.of(node).absence is Absence.CHECKED
        if isinstance(node, n.Method) and node.name == "get":
            name = quoted(node.target)
            if is_typed or context.slot_call(node, "get"):
                message = f"unchecked {name}.get(): it returns () if the key is missing"
                fix = f"give a default (`{name}.get(key) ?? …`) or compare with () first"
                yield Lint("unchecked_get", WARNING, node.span.line, message, fix)


def redundant_to_json(context: LintContext) -> Iterator[Lint]:
    """Report `slot.set(k, to_json(v))`, also piped. Slots store lists, maps and records as is."""
    for node in context.nodes:
        slot = context.slot_call(node, *KEEPS)
        if slot is None or not isinstance(node, n.Method) or not node.args:
            continue
        if context.converted(node.args[-1], "to_json") is not None:
            yield Lint(
                "redundant_to_json",
                WARNING,
                node.args[-1].span.line,
                f"redundant to_json(): slot '{slot}' can store values of any type",
                f"pass the value itself to {slot}.{node.name}()",
            )


def redundant_from_json(context: LintContext) -> Iterator[Lint]:
    """Report `from_json(slot.get(k))`, also piped or with a default."""
    for node in context.nodes:
        value = context.converted(node, "from_json")
        if isinstance(value, n.Binary) and value.op == "??":
            value = value.left
        slot = context.slot_call(value, "get") if value is not None else None
        if slot is not None:
            yield Lint(
                "redundant_from_json",
                WARNING,
                node.span.line,
                f"redundant from_json(): {slot}.get() returns the stored value",
                f"use {slot}.get() directly",
            )


def if_chain(context: LintContext) -> Iterator[Lint]:
    """Report `if x == 1 … else if x == 2 … else if x == 3`, or a run of such ifs that return."""
    inner: set[int] = set()
    for node in context.nodes:
        if isinstance(node, n.If) and id(node) not in inner:
            tests = list(_else_ifs(node))
            inner.update(id(test) for test in tests)
            yield from _chain(tests)
        elif isinstance(node, n.Block):
            for run in _runs(node):
                inner.update(id(test) for test in run)
                yield from _chain(run)


def _else_ifs(node: n.If) -> Iterator[n.If]:
    following: n.Node | None = node
    while isinstance(following, n.If):
        yield following
        following = following.otherwise


def _runs(block: n.Block) -> Iterator[list[n.If]]:
    """Yield runs of consecutive `if` statements that return and have no `else`."""
    run: list[n.If] = []
    for statement in block.statements:
        if isinstance(statement, n.If) and statement.otherwise is None and _returns(statement.then):
            run.append(statement)
            continue
        if len(run) >= CHAIN:
            yield run
        run = []
    if len(run) >= CHAIN:
        yield run


def _returns(block: n.Block) -> bool:
    return bool(block.statements) and isinstance(block.statements[-1], n.Return)


def _chain(tests: list[n.If]) -> Iterator[Lint]:
    """Report the first run of at least `CHAIN` comparisons of one variable with literals."""
    names = [_tested(test.condition) for test in tests]
    for index, name in enumerate(names):
        stretch = 0
        while name and index + stretch < len(names) and names[index + stretch] == name:
            stretch += 1
        if stretch >= CHAIN:
            yield Lint(
                "if_chain",
                INFO,
                tests[index].span.line,
                f"{stretch} tests of '{name}' in a chain of ifs",
                f"use `match {name} {{ … }}`",
            )
            return


def _tested(condition: n.Expr) -> str | None:
    """Return the variable in `x == literal`, or None for any other condition."""
    if not isinstance(condition, n.Binary) or condition.op != "==":
        return None
    for side, other in (
        (condition.left, condition.right),
        (condition.right, condition.left),
    ):
        if isinstance(side, n.Name) and isinstance(other, LITERALS):
            return side.name
    return None


def empty_handler(context: LintContext) -> Iterator[Lint]:
    """Report a handler without statements, which returns `()`."""
    handler = context.body.handler
    if handler is not None and not handler.body.statements:
        name = handler.name
        yield Lint(
            "empty_handler",
            WARNING,
            handler.span.line,
            f"handler '{name}' is empty",
            f"implement `on {name}`, or remove it",
        )


def private_helper(cell: n.Cell) -> Iterator[Lint]:
    """In a cell that routes with `request`, report public handlers that `request` never mentions.

    Every public handler is also served under its own path. Handlers declared in the face are public
    on purpose, as is `run`, which the command line calls.
    """
    handlers = handlers_of(cell)
    entry = handlers.get("request")
    if entry is None:
        return
    mentioned = set(_mentioned(entry)) | _declared(cell) | {"request", "run"}
    for name, handler in handlers.items():
        if name not in mentioned and not name.startswith("_"):
            yield Lint(
                "private_helper",
                INFO,
                handler.span.line,
                f"handler '{name}' is not referenced by `request`, but is exposed over HTTP as"
                f" /{name}",
                f"name it `_{name}` if it is a helper",
            )


def _mentioned(handler: n.Handler) -> Iterator[str]:
    for node in walk(handler.body):
        if isinstance(node, n.Call | n.Name | n.Emit | n.Later):
            yield node.name
        elif isinstance(node, n.Str):
            yield node.value


def _declared(cell: n.Cell) -> set[str]:
    return {
        declaration.name
        for face in sections(cell, n.Face)
        for declaration in face.declarations
        if isinstance(declaration, n.Signature)
    }


BODY_RULES: tuple[Callable[[LintContext], Iterator[Lint]], ...] = (
    redundant_to_json,
    redundant_from_json,
    unchecked_get,
    if_chain,
    empty_handler,
)
CELL_RULES: tuple[Callable[[n.Cell], Iterator[Lint]], ...] = (private_helper,)


def lint(program: Program) -> tuple[Lint, ...]:
    """Return all findings by file and line. Installed packages are not the user's to change."""
    program = without_generated_code(program)
    found: list[Lint] = []
    for cell in program.all_cells:
        source = cell.span.source
        file = "" if source is program.source else source.path
        if cell.kind in LIVE_KINDS and ".soma_env" not in Path(file).parts:
            found += (replace(one, file=file) for one in _lints_of(program, cell))
    return tuple(sorted(found, key=lambda lint: (lint.file, lint.line)))


def _lints_of(program: Program, cell: n.Cell) -> Iterator[Lint]:
    for cell_rule in CELL_RULES:
        yield from cell_rule(cell)
    for body in statement_bodies(cell):
        if body.kind != "effect":
            context = LintContext(program, body)
            for rule in BODY_RULES:
                yield from rule(context)
