"""Digests of the code around a step, by which a deploy recognizes it in another version.

    count += 1  step a: f(n)  log(n)  step b: …  close()

At `a`, the digest of `count += 1` is `behind`, those of `log(n)` and `close()` are `ahead`, and
that of `log(n)` is also `trailing`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from hashlib import sha256
from itertools import takewhile

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite, walk
from ..frontend.builtins import BUILTINS, Effect
from ..frontend.printer import ExpressionPrinter, expr_text
from ..frontend.slot_operations import WRITES
from .control_flow import Code, has_boundary, steps_in, stored_name, with_explicit_ends
from .outline import Point


def digest(*parts: object) -> str:
    return sha256(ascii(parts).encode()).hexdigest()[:8]


class Fingerprints:
    """The digests for one workflow. `find_handler` returns None for the name of a builtin."""

    def __init__(self, flow: n.Workflow, find_handler: Callable[[str], object]) -> None:
        self._flow, self._find_handler = flow, find_handler
        self._body = with_explicit_ends(flow)
        self._undos = [node.body for node in walk(self._body) if isinstance(node, n.Undo)]
        self._plain = {
            statement.span: digest(ExpressionPrinter(None).stmt(statement))
            for block in (self._body, *self._undos)
            for statement in _plain_statements(block)
            if self._may_have_effect(statement)
        }

    def _may_have_effect(self, statement: n.Stmt) -> bool:
        if not isinstance(statement, n.Let):
            return not isinstance(statement, n.Break | n.Continue)
        return any(map(self._acts, walk(statement)))

    def _acts(self, node: n.Node) -> bool:
        if isinstance(node, n.Call):
            builtin = BUILTINS.get(node.name)
            return bool(
                self._find_handler(node.name) or (builtin and builtin.effects & Effect.CHANGES)
            )
        is_write = isinstance(node, n.Method) and node.name in WRITES
        return is_write or isinstance(node, n.Later | n.Emit | n.Require)

    def _digests(self, code: Code, is_wanted: Callable[[int], bool]) -> tuple[str, ...]:
        spans = {node.span for node in walk(n.Block(code), lambda x: not isinstance(x, n.Undo))}
        return tuple(
            x for span, x in self._plain.items() if span in spans and is_wanted(span.start)
        )

    def behind(self, step: Point) -> tuple[str, ...]:
        """Return the plain statements above a step, in its workflow or its `undo` block."""
        at = step.span.start
        block = next((x for x in self._undos if x.span.start <= at < x.span.end), self._body)
        return self._digests(block.statements, lambda start: start < at)

    def ahead(self, step: Point) -> tuple[str, ...]:
        """Return the plain statements below a step that a run can reach from it."""
        return self._digests((*step.otherwise, *step.rest), lambda start: start > step.span.start)

    def trailing(self, step: Point) -> tuple[str, ...]:
        """Return the plain statements that a `skip` bypasses together with a step."""
        code = takewhile(lambda statement: not has_boundary(statement), step.rest)
        return self._digests((*code,), lambda start: start > step.span.start)

    def contents(self, undo: Point) -> tuple[str, ...]:
        """Return the steps of an `undo` block, or its plain statements if it has no step."""
        return tuple(map(stored_name, steps_in(undo.node))) or self.inside(undo)

    def inside(self, undo: Point) -> tuple[str, ...]:
        """Return the plain statements of an `undo` block."""
        assert isinstance(undo.node, n.Undo)
        return self._digests(undo.node.body.statements, lambda _: True)

    def arguments(self, step: n.Step, params: Iterable[n.Param]) -> str:
        """Return a digest of what a call passes to each parameter, whatever their order."""
        roles = {self._flow.params[0].name: "_id"} | ({step.item.name: "_"} if step.item else {})

        def by_role(node: n.Node) -> n.Node:
            return n.Name(roles.get(node.name, node.name)) if isinstance(node, n.Name) else node

        passed = dict(zip((x.name for x in params), getattr(step.value, "args", ()), strict=False))
        passed[""] = step.items or n.Unit()
        return digest(sorted((name, expr_text(rewrite(x, by_role))) for name, x in passed.items()))

    def origin(self, variable: str, step: Point) -> str:
        """Return a digest of the expressions above a step that give a variable its value."""
        values = []
        for node in takewhile(lambda node: node.span != step.node.span, walk(self._body)):
            match node:
                case (
                    n.Let(name, value)
                    | n.Assign(name, _, value)
                    | n.For(name, value)
                    | n.Step(result=n.Binding(name), value=value)
                ) if (name == variable):
                    values.append(expr_text(value))
        return digest(values)


def _plain_statements(block: n.Block) -> Iterator[n.Stmt]:
    """Yield the statements outside `undo` blocks, and the conditions that may end a run.

    Branches and loops are taken apart, so that a new step in one changes no other digest.
    """

    def is_compound(node: n.Node) -> bool:
        return isinstance(node, n.Block | n.If | n.For | n.While) or has_boundary(node)

    for node in walk(block, lambda x: is_compound(x) and not isinstance(x, n.Undo)):
        if isinstance(node, n.Block):
            yield from (statement for statement in node.statements if not is_compound(statement))
        elif isinstance(node, n.If) and any(isinstance(inner, n.End) for inner in walk(node)):
            yield n.Ensure(node.condition, span=node.condition.span)
