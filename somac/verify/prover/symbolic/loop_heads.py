"""The head of a loop that is proved by induction.

The variables, the written tables and the set of visited items are arbitrary there. A fact about
them is a loop invariant if it holds on entry and after each iteration; see `loop_facts.py`.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from ....frontend.source import Span
from ..memory_model import values as v
from ..memory_model.tables import Table
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import Symbol, Term
from .execution import Checkpoint, Execution, Gap, Write


class LoopHead:
    """The symbols of one loop, whose `name` is also the version of the columns at its head.

    If `again` holds, an iteration runs for the item at `position`. `initial`, `variables` and
    `finals` are the variables on entry, at the head and after that iteration, by symbol name.
    """

    def __init__(
        self, run: Execution, tables: Sequence[Table], items: Value | None, span: Span
    ) -> None:
        self._run, self.tables, self.items = run, tables, items
        self.span = span
        self.name = self._end = run.new_name()
        self.again, self.position = run.fresh("Bool"), run.fresh("String")
        self.entry = self.state = self.exit = run.now.state
        self.initial: dict[str, Value] = {}
        self.variables: dict[str, Value] = {}
        self.finals: dict[str, Value] = {}
        self.writes: Sequence[Write] = ()
        self.guesses: list[Term] = []
        self._visited = Symbol("unknown", self.name, part="visited")

    def add_variable(self, initial: Value, types: v.Types, gap: Gap) -> Value:
        """Return the value at the head of a variable that the loop assigns."""
        name = self._run.new_name(gap)
        self.initial[name], self.variables[name] = initial, self._run.unknown(types, name=name)
        return self.variables[name]

    def visited(self, position: Term) -> Term:
        """Return whether an earlier iteration had the item at a position."""
        return t.apply(self._visited, "Bool", *self._run.bound, position)

    def enter(self) -> None:
        """Require the invariant, and skip any number of iterations."""
        run = self._run
        run.require_invariant(self._checkpoint(self.initial, lambda _: t.FALSE))
        self.state = run.skip_ahead(self.tables, self.name)
        head = self._checkpoint({}, lambda at: t.implies(self.again, self.visited(at)), True)
        run.now.assumed += (head,)
        self.writes, self.exit = run.now.writes, run.now.state

    def close(self, finals: Sequence[Value]) -> None:
        """Require the invariant after an iteration, which leaves the variables as `finals`."""
        run, self.finals = self._run, dict(zip(self.variables, finals, strict=True))
        run.require_invariant(
            self._checkpoint(
                self.finals, lambda at: t.or_(t.eq(at, self.position), self.visited(at))
            )
        )
        self.writes, self._end = run.now.writes[len(self.writes) :], run.new_name()
        run.now.loops += (self,)

    def _checkpoint(
        self, values: dict[str, Value], visited: Callable[[Term], Term], is_head: bool = False
    ) -> Checkpoint:
        state = self.state if is_head else self._run.now.state

        def change(term: Term, args: tuple[Term, ...]) -> Term | None:
            symbol = term.data
            if t.has_role(term, "column") and symbol.version == self.name:
                return state.layer(symbol.name)(symbol.path, symbol.part, term.sort, args)
            if t.has_role(term, "unknown") and symbol.name in values:
                return v.project(values[symbol.name], symbol.path, symbol.part, args)
            return visited(args[0]) if symbol == self._visited else None

        names, point = tuple(table.name for table in self.tables), self._run.checkpoint()
        return replace(point, state=state, tables=names, loop=self.name, rebase=t.rewriter(change))

    def varying(self, term: Term) -> set[str]:
        """Return the names of the symbols in a term that can differ between iterations."""
        prefix, first = self.name.rsplit(" ", 1)
        own = {f"{prefix} {at}" for at in range(int(first), int(self._end.split()[-1]))}
        return own & {x.data.version or x.data.name for x in t.subterms([term]) if x.op == "apply"}

    def is_about_head(self, term: Term) -> bool:
        """Return whether a term depends on the head, and on nothing inside an iteration."""
        names = self.varying(term)
        return bool(names) and names <= {self.name, *self.variables}
