"""The routines of a program: each body that becomes a Python method, with its analysis results.

Names and calls are resolved in `somac.resolve`.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import count

from ...analyses.rule_checks import checked_rules, rules_kept_by_proof
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import HIGHER_ORDER, has_trait
from ...frontend.expansion.builtin_types import has_tuple_keys
from ...frontend.program import Program
from ...plan.pipelines import Instance, pipelines_of
from ...resolve.annotations.scale_settings import is_shared_slot
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ...resolve.code.each_loops import has_each
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import internal_handlers
from ...resolve.code.name_resolution import FoundSlot, Target, resolve
from ...resolve.code.scopes import Scopes
from ...resolve.stored.backfills import backfills_of
from ...typecheck import infer
from .names import ProgramNames
from .variable_names import VariableNames


@dataclass(eq=False, repr=False)
class Routine:
    """A body to be lowered, with its scopes and the results of effect analysis."""

    source: Body
    scopes: Scopes
    nodes: tuple[n.Node, ...]
    """All nodes of the body in pre-order, cached because many passes iterate over them."""
    is_async: bool = False
    writes: bool = False
    outside: bool = False
    changes: bool = False

    @cached_property
    def names(self) -> VariableNames:
        """The Python names of the routine's variables."""
        return VariableNames(self.scopes, self.nodes)

    @cached_property
    def in_steps(self) -> bool:
        """Whether the routine contains `each` and therefore runs as several transactions."""
        return has_each(self.nodes)

    @property
    def cell(self) -> n.Cell:
        return self.source.cell

    @property
    def name(self) -> str:
        return self.source.name

    @property
    def params(self) -> tuple[str, ...]:
        return self.source.params

    @property
    def body(self) -> n.Node:
        return self.source.root

    @property
    def handler(self) -> n.Handler | None:
        return self.source.handler

    @property
    def bare(self) -> bool:
        """Whether this is a guard, in which slot names evaluate to Maps and `==` is loose."""
        return self.source.kind == "guard"


class Routines:
    """All routines of a program."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.names = ProgramNames(program)
        self.resolution = resolution = resolve(program)
        self.graph = call_graph(program)
        self.inner = internal_handlers(program)
        self._by_root = {
            id(body.root): Routine(body, resolution.scopes(body), resolution.written(body.root))
            for body in self.graph.bodies
        }

    def __iter__(self) -> Iterator[Routine]:
        yield from self._by_root.values()

    def of(self, root: n.Node) -> Routine:
        """Return the routine whose body is `root`, such as a handler's block or a guard."""
        return self._by_root[id(root)]

    def among(self, nodes: Iterable[n.Node]) -> list[Routine]:
        """Return the routines whose bodies are among some nodes."""
        return [*filter(None, map(self._by_root.get, map(id, nodes)))]

    @cached_property
    def positions(self) -> dict[int, int]:
        """The position of each routine among those of its kind in its cell, by its body's id."""
        numbers: defaultdict[tuple[int, bool], Iterator[int]] = defaultdict(count)
        return {id(x.body): next(numbers[id(x.cell), x.handler is None]) for x in self}

    @cached_property
    def origins(self) -> dict[Instance, Routine]:
        """The copies of helpers for queries, each with the routine that has those queries."""
        pipelines = pipelines_of(self.program)
        callers = (routine for routine in self if self.graph.steps(routine.source))
        instances = ((x, pipelines.of(x.source).with_copies()) for x in callers)
        return {copy: routine for routine, (_, *copies) in instances for copy in copies}

    @cached_property
    def copies(self) -> dict[Instance, str]:
        """The name of the method for each copy of a helper."""
        numbers: defaultdict[tuple[int, str], Iterator[int]] = defaultdict(lambda: count(1))
        return {
            copy: f"_query_{next(numbers[id(copy.body.cell), copy.body.name])}_{copy.body.name}"
            for copy in self.origins
        }

    def copies_of(self, routine: Routine) -> list[Instance]:
        """Return the copies of a helper."""
        return self._copies_by_root.get(id(routine.body), [])

    @cached_property
    def _copies_by_root(self) -> dict[int, list[Instance]]:
        by_root: dict[int, list[Instance]] = {}
        for copy in self.origins:
            by_root.setdefault(id(copy.body.root), []).append(copy)
        return by_root

    # --- slots ---

    @cached_property
    def has_tuple_keys(self) -> bool:
        """Whether the program has tuple keys, so that `<` must order Lists."""
        return has_tuple_keys(self.program)

    @cached_property
    def enforces_rules(self) -> bool:
        """Whether the program has a rule that each commit checks, at least without a proof."""
        return bool(checked_rules(self.program) or rules_kept_by_proof(self.program))

    @cached_property
    def passes_failures(self) -> bool:
        """Whether a failure that `try` catches may fail the call after all, through `?`."""
        kinds = {type(node) for one in self if not one.source.is_test for node in one.nodes}
        return kinds >= {n.Try, n.Propagate}

    def shares(self, cell: n.Cell, slot: n.Slot) -> bool:
        """Return whether a slot's rows may be on other nodes or in a database."""
        if id(slot) in backfills_of(self.program).snapshots:  # a batch fetches, and starts over
            return False
        return is_shared_slot(self.program, cell, slot)

    def slot(self, routine: Routine, target: n.Node) -> FoundSlot | None:
        """Resolve the receiver of a field access or method call to a slot, or return None."""
        return self.resolution.slot(routine.source, target)

    # --- long computations ---

    def first_recursion(self, routine: Routine) -> n.Stmt | None:
        """Return the first top-level statement that may call a routine again, if any."""
        body = routine.body
        callers = self.graph.reaching(edge.caller for edge in self.graph.callers(routine.source))
        if not isinstance(body, n.Block) or all(one.root is not body for one in callers):
            return None
        return next((s for s in body.statements if self.graph.returns(routine.source, s)), None)

    @cached_property
    def looping(self) -> set[Routine]:
        """The routines that may run a loop, a recursion or anything else that polls."""
        found = self.graph.reaching(one.source for one in self if self._has_loop(one))
        return {self.of(body.root) for body in found}

    def _has_loop(self, routine: Routine) -> bool:
        effects = effects_of(self.program)
        if any(map(effects.cascades, effects.own(routine.source))):
            return True
        return self.first_recursion(routine) is not None or any(
            isinstance(node, (n.For, n.While, n.Lambda))
            or (isinstance(node, n.Call) and node.name in HIGHER_ORDER)
            or self._polls(node)
            for node in routine.nodes
        )

    def _polls(self, node: n.Node) -> bool:
        """Return whether a builtin or an operator may let other requests run."""
        match node:
            case n.Call() if has_trait(node.name, "polls-on-items"):
                return any(map(self._may_have_items, node.args))
            case n.Call():
                return has_trait(node.name, "polls")
            case n.Binary(op="==" | "!="):
                return self._may_have_items(node.left) and self._may_have_items(node.right)
            case n.Hole() if node.expr is not None:
                return self._may_have_items(node.expr)
        return False

    def _may_have_items(self, operand: n.Expr) -> bool:
        """Return whether a value may be or contain a List or Map of any length."""
        if isinstance(operand, n.ListLit):  # as in `contains(["draft", "sent"], status)`
            return any(map(self._may_have_items, operand.items))
        types = infer(self.program)
        pending, records = [types.of(operand)], set[str]()  # records may be recursive
        while pending:
            for part in pending.pop().options:
                if part.kind in ("Any", "List", "Map"):
                    return True
                if part.kind == "Shape" or part.name not in records:
                    records.add(part.name)
                    pending += (types.declarations.fields(part) or {}).values()
        return False

    # --- calls ---

    def call(self, routine: Routine, node: n.Call) -> Target:
        """Resolve the target of a call."""
        return self.resolution.call(routine.source, node)
