"""Copies the body of a loop to a method, for `somart/core/txn/prefetch/rehearsal.py`.

    for id in ids {                 async def soma_rehearse_1_ship(self, sent, soma_items):
        sent += _ship(id)     →         for id_ in soma_items:
    }                                       sent += await self._ship(id_)

The method takes the variables that the body shares with the code around it, so what it assigns to
them is lost. See design/execution.md.
"""

from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...resolve.code.scopes import FunctionScope, Var
from ..analysis.continuations import free_variables
from ..naming.routines import Routine
from ..python.code_writer import CodeLine, Method
from ..python.unused_variables import mark_unused

_ITEMS = "soma_items"


class RehearsedLoop:
    """The method `name` of a loop in a `function` of a routine."""

    def __init__(self, name: str, routine: Routine, function: FunctionScope, loop: n.For) -> None:
        self.name = name
        self._routine, self._function, self._loop = routine, function, loop
        own = routine.scopes.var(loop)
        outer = (var for var in self._used() if id(loop) not in var.loops and var is not own)
        self._variables = [var for var in dict.fromkeys(outer) if var.reads]

    def _used(self) -> Iterator[Var]:
        """Yield the body's variables, and those of the lambdas that its queries may inline."""
        routine = self._routine
        used = list(free_variables(routine, [self._loop.body]))
        yield from used
        for node in routine.nodes:
            if not (isinstance(node, n.Let) and isinstance(node.value, n.Lambda)):
                continue
            if (var := routine.scopes.var(node)) in used and var.writes == 1:
                captured = free_variables(routine, [node.value])
                yield from (inner for inner in captured if inner.function is self._function)

    def _is_bound(self, var: Var) -> bool:
        """Return whether a variable certainly has a value when the loop begins."""
        if var.origin != "assigned":
            return True
        blocks = (node.statements for node in self._routine.nodes if isinstance(node, n.Block))
        return any(
            any(node is self._loop for later in statements[at + 1 :] for node in walk(later))
            for statements in blocks
            for at, statement in enumerate(statements)
            if isinstance(statement, n.Assign) and self._routine.scopes.var(statement) is var
        )

    def argument(self) -> str:
        """Return the `rehearsal` of `read_ahead.items`."""
        of = self._routine.names.of
        values = (of(var) if self._is_bound(var) else "None" for var in self._variables)
        return f"[{', '.join([f'self.{self.name}', *values])}]"

    def method(self, item: str, prologue: Sequence[str], lines: Sequence[CodeLine]) -> Method:
        """Return the method, given the loop variable's name and the lines of the lowered body."""
        heads = [*prologue, f"for {item} in {_ITEMS}:"]
        body = [CodeLine(0, head, self._loop.span) for head in heads]
        body += (line._replace(depth=line.depth - lines[0].depth + 1) for line in lines)
        mark_unused(body, self._routine)
        params = [*map(self._routine.names.of, self._variables), _ITEMS]
        return Method(self.name, [f"{param}: Value" for param in params], body, is_async=True)
