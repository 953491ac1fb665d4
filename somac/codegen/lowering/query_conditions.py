"""Lowers the conditions of filters, joins and read policies to the nodes of the runtime.

n.org == org && matches(n)   →   std.Junction("&&", (std.Comparison(".org:Int", "==", org), None))
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Protocol

from somart.core.model.query import Comparison, Junction, Split

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.source import Span
from ...plan.code import Source
from ...plan.columns import Term, inlined_terms
from ...plan.conditions import Condition
from ...plan.joins import Join
from ...plan.parent_tenants import ParentTenant
from ...plan.pipelines import Instance, pipelines_of
from ...plan.policy_filters import PolicyFilter, Reading
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.scopes import Var
from ..analysis import kinds as k
from ..analysis.effect_analysis import EffectAnalysis
from ..naming.routines import Routine, Routines
from ..python.code_writer import CodeWriter, Method
from ..python.literals import literal, string, tuple_of
from ..python.py_expr import PyExpr
from .context import ModuleContext
from .query_methods import SNAPSHOT, QueryMethod


class Lowering(Protocol):
    """The part of `RoutineLowering` that a query uses."""

    module: ModuleContext
    is_straight: bool
    routine: Routine
    routines: Routines
    effects: EffectAnalysis
    out: CodeWriter
    substitutes: dict[int, PyExpr]

    @property
    def host(self) -> Lowering: ...

    def expr(self, node: n.Node) -> PyExpr: ...
    def std_function(self, name: str, operands: Sequence[n.Node]) -> str: ...
    def unplanned(self, node: n.Node) -> PyExpr: ...
    def operands(self, nodes: Sequence[n.Node]) -> list[PyExpr]: ...
    def kind(self, node: n.Node) -> str: ...
    def py(self, var: Var) -> str: ...
    def temp(self, hint: str) -> str: ...
    def temp_for(self, source: n.Node) -> str: ...
    def located(self, ex: PyExpr, span: Span) -> PyExpr: ...

    def use(self, name: str) -> str: ...
    def awaited(self, text: str, waits: bool, kind: str = k.ANY) -> PyExpr: ...
    def slot_path(self, cell: n.Cell, slot: n.Slot) -> str: ...
    def inlining(self, body: Body) -> Lowering: ...
    def copy_call(self, copy: Instance, args: Sequence[n.Expr]) -> PyExpr: ...


class ConditionLowering:
    """Lowers the conditions in one body, and their operands."""

    def __init__(self, lowering: Lowering, body: Body) -> None:
        self._lowering, self._body = lowering, body
        self._code = pipelines_of(lowering.routines.program).code
        self._types = self._code.types
        self._column = lowering.module.plans.column

    def policies(self, source: Source, filters: Sequence[PolicyFilter]) -> str:
        """Return the call of the method that all queries of a slot share for its read policies."""
        lowering, (_, declared) = self._lowering, source.slot
        methods = lowering.module.queries_of(lowering.host.routine.cell)
        shared = pipelines_of(lowering.routines.program).policy_filters(*source.slot)
        if (name := methods.policies_of(declared, lowering.is_straight)) is None:
            method = self._policy_method(declared, shared)
            name = methods.add_policies(declared, lowering.is_straight, method)
        if any(x.alternatives != y.alternatives for x, y in zip(filters, shared, strict=True)):
            return f"std.with_indexed_alternatives(self.{name}())"
        return f"self.{name}()"

    def _policy_method(self, slot: n.Slot, filters: Sequence[PolicyFilter]) -> QueryMethod:
        lowering, out = self._lowering, self._lowering.out
        free_temporaries = lowering.host.routine.names.checkpoint()
        outer, out.span = out.span, filters[0].policy.body.root.span
        with out.capture() as lines:
            out.add(f"return {tuple_of(list(map(self._policy_filter, filters)))}")
        out.span = outer
        free_temporaries()
        method = Method(f"policies_of_{slot.name}", [], out.unindented(lines))
        if lowering.is_straight:
            method = Method(f"{method.name}_straight", [f"{SNAPSHOT}: std.Snapshot"], method.body)
        return QueryMethod(slot.span, f"The read policies of {slot.name}, as filters", method)

    def _policy_filter(self, planned: PolicyFilter) -> str:
        body, out = planned.policy.body, self._lowering.out
        awaits, span = out.awaits, out.span
        lowering = self._lowering.inlining(body)
        params = list(map(lowering.py, lowering.routine.scopes.function.variables[:3]))

        def lowered(reading: Reading) -> PyExpr:
            text = ConditionLowering(lowering, body).condition(reading.condition)
            out.awaits, out.span = awaits, span  # only its operands wait
            return PyExpr(f"std.Exact({text})" if reading.is_exact else text)

        *better, general = planned.readings
        args = [self.function(params[:1], partial(lowered, general), "condition")]
        readings = []
        for reading in better:
            function = self.function(params, partial(lowered, reading), "condition")
            readings.append(f"std.Reading({literal(reading.columns)}, {function})")
        if readings:
            args.append(f"[{', '.join(readings)}]")
        if planned.policy.is_public:
            args.append("is_public=True")
        for kind, columns in planned.alternatives._asdict().items():
            if columns:
                listed = tuple_of(list(map(self._column, columns)))
                args.append(f"alternatives=std.Alternatives({kind}={listed})")
        if planned.parents:
            args.append(f"parents=[{', '.join(map(self._parent_tenant, planned.parents))}]")
        return f"std.PolicyFilter({', '.join(args)})"

    def _parent_tenant(self, key: ParentTenant) -> str:
        parent = self._lowering.slot_path(*key.parent)
        args = string(key.column), string(key.tenant), parent, literal(key.fields)
        return f"std.ParentTenant({', '.join(args)})"

    def join(self, join: Join) -> str:
        """Return a `somart.core.queries.joins.Join`."""
        args = [self._column(join.column), self._lowering.slot_path(*join.source.slot)]
        args += f"position={join.position}", f"condition={self.condition(join.condition)}"
        if join.is_exact:
            args.append("is_exact=True")
        if join.intersects:
            args.append("intersects=True")
        if join.otherwise is not False:
            args.append(f"otherwise={self.condition(join.otherwise)}")
        return f"std.Join({', '.join(args)})"

    def condition(self, condition: Condition) -> str:
        """Return the same nodes, with Python expressions as their operands."""
        match condition:
            case Comparison(column, op, operand):
                args = self._column(column), string(op), self._operand(operand)
                return f"std.Comparison({', '.join(args)})"
            case Junction(connective, parts):
                listed = tuple_of(list(map(self.condition, parts)))
                return f"std.Junction({string(connective)}, {listed})"
            case Split(test, then, otherwise):
                args = self._operand(test), self.condition(then), self.condition(otherwise)
                return f"std.Split({', '.join(args)})"
        return str(condition)

    def operands(self, terms: Sequence[Term]) -> str:
        """Return one function that evaluates several pure operands."""

        def lowered() -> PyExpr:
            return PyExpr(tuple_of([self._term(term).text for term in terms]))

        captures = dict.fromkeys(*self.captures(term) for term in terms)
        return self.function(list(captures), lowered, "operands")

    def _operand(self, term: Term) -> str:
        """Lower an operand. One that may fail or wait becomes a function."""
        parts = list(inlined_terms(self._code, term))
        if all(map(self.is_plain, parts)):
            return self._term(term).text
        function = self.function(self.captures(term), lambda: self._term(term))
        if any(self._code.effects_in(one.body, one.node) & Effect.CLOCK for one in parts):
            return f"{self._lowering.use('std')}.unrecorded({function})"
        return function

    def is_plain(self, term: Term) -> bool:
        """Return whether a term can neither fail nor wait."""
        node = term.node
        if isinstance(node, n.Binary) and node.op in ("==", "!=") and node.right == n.Unit():
            node = node.left
        if self._types.conversion(node) is not None:
            return False
        if not isinstance(node, n.Name):
            return isinstance(node, n.Int | n.Bool | n.Unit) or literal_string(node) is not None
        var = self._code.resolution.scopes(term.body).var(node)
        return node.name in self._code.program.variants if var is None else var.origin != "assigned"

    def _names(self, term: Term) -> Iterator[tuple[n.Node, Var]]:
        scopes = self._code.resolution.scopes(term.body)
        return ((node, var) for node in walk(term.node) if (var := scopes.var(node)))

    def _term(self, term: Term) -> PyExpr:
        lowering = self._lowering
        if term.body.root is not self._body.root:
            lowering = lowering.inlining(term.body)
        inlined = {
            id(node): self._term(inner)
            for node, var in self._names(term)
            if isinstance(inner := term.bound.get(var), Term)
        }
        lowering.substitutes.update(inlined)
        found = lowering.expr(term.node)
        for key in inlined:
            del lowering.substitutes[key]
        return found

    def captures(self, term: Term, row: Var | None = None) -> list[str]:
        """Return default arguments for the variables that may change before a query is run."""
        found = {}
        for one in inlined_terms(self._code, term):
            inner = {var for node, var in self._names(one) if not isinstance(node, n.Name | n.Call)}
            for _, var in self._names(one):
                if (var.writes > 1 or var.loops) and var not in {row, *inner, *one.bound}:
                    found[var] = "{0}={0}".format(self._lowering.py(var))
        return list(found.values())

    def function(
        self, params: list[str], lower: Callable[[], PyExpr], hint: str = "operand"
    ) -> str:
        """Return a lambda, or the name of a `def` if it waits or needs statements."""
        lowering, out = self._lowering, self._lowering.out
        awaits = out.awaits
        with out.capture() as lines:
            value = lower()
        waits = out.awaits > awaits
        if not (lines or waits or any("=" in one for one in params)):
            head = f"lambda {', '.join(params)}" if params else "lambda"
            return f"{head}: {value.text}"
        name, kind = lowering.temp(hint), lowering.use("Value")
        typed = (x.replace("=", f": {kind} = ") if "=" in x else f"{x}: {kind}" for x in params)
        keyword = "async def" if waits else "def"
        with out.suite(f"{keyword} {name}({', '.join(typed)}) -> {kind}:"):
            out.replay(lines)
            out.add(f"return {value.text}")
        return name
