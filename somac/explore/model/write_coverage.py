"""Coverage instrumentation for the blocks of handlers that affect memory.

Small inputs do not reach all code: possibly no tried value passes `if total > 40`. The absence of a
counterexample says nothing about the code behind such a test, so the explorer must know about it.

    before: if total > 40 { orders.delete(id) }
    after:  if total > 40 { print(PASSED, 0) orders.delete(id) }
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from types import UnionType
from typing import Any

from somart.core.base.lazy_dataclass import Frozen

from ...frontend import nodes as n
from ...frontend.ast_walk import child_fields, walk
from ...frontend.program import Program
from ...frontend.source import Span
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ...resolve.code.effects import effects_of
from ...resolve.data_flow.rule_reads import PASSED
from .influence import Influence
from .slicing import slots_written

Written = frozenset[str]
"""A set of slot names, with `STATES` standing for the state machines."""
_EXITS = n.Return | n.Break | n.Continue | n.Propagate
_OPERANDS = ("condition", "subject", "iterable")
"""The fields of statements whose value decides what runs."""
_STATEMENTS = ("handler", "every", "after", "effect")


class CoverageBlock(Frozen):
    """Statements that run together or not at all, and can influence the slots in `written`."""

    location: Span
    written: Written


def instrument_coverage(program: Program) -> tuple[Program, list[CoverageBlock]]:
    """Return the program with `print(PASSED, number)` before each block, and the blocks."""
    marker = _Instrumenter(program)
    cells = tuple(marker.instrument(cell) for cell in program.cells)
    return program.with_cells(cells), marker.blocks


class _Instrumenter:
    """Inserts a marker before each block that can influence memory, and lists those blocks."""

    def __init__(self, program: Program) -> None:
        self._graph = graph = call_graph(program)
        bodies = [body for body in graph.bodies if body.cell.kind == "cell"]
        self._bodies = {id(body.root): body for body in self._running(program, bodies)}
        self._influence = Influence(program)
        self._generated = program.generated_spans
        # After a `try`, a call commits although a helper has stopped at its `require`.
        has_try = any(isinstance(node, n.Try) for body in bodies for node in walk(body.root))
        self._exits = _EXITS | n.Require if has_try else _EXITS
        self.blocks: list[CoverageBlock] = []

    def _running(self, program: Program, bodies: list[Body]) -> Iterator[Body]:
        """Return the bodies that are reachable from clients, timers and jobs."""
        nodes = (node for body in bodies for node in walk(body.root))
        job_names = tuple({node.name for node in nodes if isinstance(node, n.Later)})
        top = {id(cell) for cell in program.live}

        def is_entry(body: Body) -> bool:
            if body.kind != "handler":
                return body.kind in ("every", "after") and id(body.cell) in top
            public = id(body.cell) in top and not body.name.startswith("_")
            return public or body.name.startswith(job_names)

        reachable = self._graph.reachable(filter(is_entry, bodies))
        return (body for body in reachable if body.kind in _STATEMENTS and not body.native)

    def _written(self, body: Body, part: n.Node) -> Written:
        """Return the slots that `part` may write, directly or through its callees."""
        return slots_written(effects_of(self._graph.program).within(body, walk(part)))

    # --- Tree rewriting ---------------------------------------------------------------------------

    def instrument(self, node: Any, body: Body | None = None, is_used: bool = False) -> Any:
        """Return `node` with coverage markers inserted. `is_used` means that its value is used."""
        if type(node) is tuple:
            return tuple(self.instrument(item, body, is_used) for item in node)
        if not isinstance(node, n.Node) or isinstance(node, n.Str):
            return node
        if isinstance(node, n.Lambda) and not (body and self._written(body, node)):
            return node  # A marker is an effect, which would change the plan of a query.
        if body is None and id(node) in self._bodies:
            body = self._bodies[id(node)]
            # A body that writes nothing is called for its value, or for its checks.
            is_used = self._influence.has_used_result(body) or not self._written(body, body.root)
        if body is not None:
            match node:
                case n.Block():
                    return self._block(node, body, is_used)
                case n.Arm((n.LiteralPattern(n.Unit()),), _, n.Unit()):
                    return node  # This is how `x?.name` passes on `()`, which may never occur.
                case n.Arm(_, _, value) if not isinstance(value, n.Block):
                    block = n.Block((n.ExprStmt(value, span=value.span),), span=value.span)
                    return replace(node, body=self._block(block, body, is_used))
                case n.If(_, then, None) if self._matters_if_skipped(body, then):
                    marker = tuple(self._marker(node.span, self._influenced(body, then, False)))
                    skipped = n.Block(marker, span=node.span) if marker else None
                    return replace(self._with_children(node, body, is_used), otherwise=skipped)
                case n.Each(_, _, step, rest):  # A batch must begin with its loop.
                    loop = n.Block((self.instrument(node.loop, body),), span=step.body.span)
                    rest = self.instrument(rest, body, is_used)
                    return replace(node, step=replace(step, body=loop), rest=rest)
                case n.Let() | n.Assign() | n.Call() | n.Method() | n.Later():
                    is_used = True
        return self._with_children(node, body, is_used)

    def _with_children(self, node: Any, body: Body | None, is_used: bool) -> Any:
        changed = {
            name: self.instrument(getattr(node, name), body, is_used or name in _OPERANDS)
            for name in child_fields(type(node))
        }
        return replace(node, **changed) if changed else node

    def _block(self, block: n.Block, body: Body, is_used: bool) -> n.Block:
        """Insert a marker at the start, and after each statement that may exit the block."""
        statements: list[n.Stmt] = []
        starts_block = True
        for index, statement in enumerate(block.statements):
            if starts_block:
                part = n.Block(block.statements[index:], span=statement.span) if index else block
                statements += self._marker(statement.span, self._influenced(body, part, is_used))
            statements.append(self.instrument(statement, body, is_used))
            starts_block = any(isinstance(node, self._exits) for node in walk(statement))
        return replace(block, statements=tuple(statements))

    def _marker(self, location: Span, written: Written) -> Iterator[n.Stmt]:
        """Yield the marker of a block, unless it influences no slot."""
        if written:
            number = n.Int(len(self.blocks), span=location)
            args = (n.Str(PASSED, (PASSED,), span=location), number)
            self.blocks.append(CoverageBlock(location, written))
            yield n.ExprStmt(n.Call("print", args, span=location), span=location)

    # --- What a block influences ------------------------------------------------------------------

    def _influenced(self, body: Body, part: n.Block, is_used: bool) -> Written:
        """Return the slots whose contents may depend on whether `part` runs."""
        if _always_fails(part):  # Nothing of it commits, so it could never count as covered.
            return frozenset()
        written = self._written(body, part)
        if self._is_generated(part):  # It decides no value, and may run only after a fault.
            return written
        written |= self._influence.of_statements(body, part)
        skips_code = _has(part, _EXITS) and self._influence.may_follow_write(body, part)
        if is_used or skips_code or _has(part, n.Assign):
            written |= self._influence.of_values(body)
        return written

    def _matters_if_skipped(self, body: Body, then: n.Block) -> bool:
        """Return whether an `if` without `else` must also be seen with a false condition."""
        # If it may exit, the statements after it have a marker of their own.
        if not then.statements or self._is_generated(then) or _has(then, _EXITS):
            return False
        return _has(then, n.Assign) or self._influence.may_follow_write(body, then)

    def _is_generated(self, part: n.Block) -> bool:
        return all(node.span in self._generated for node in walk(part))


def _has(part: n.Block, kinds: type | UnionType) -> bool:
    return any(isinstance(node, kinds) for node in walk(part))


def _always_fails(part: n.Block) -> bool:
    """Return whether a block ends in `fail`, which is a `require false`, and has no other exit."""
    match part.statements[-1:]:
        case (n.Require(n.Bool(False)),):
            return not _has(part, _EXITS)
    return False
