"""Lowers the queries of one instance of a routine to calls of `somart.core.std.queries.Query`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Protocol

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import TEXT_SEARCH, Effect
from ...frontend.source import Span
from ...plan.columns import Term, inlined_terms
from ...plan.conditions import Comparison, Condition, Junction, Split
from ...plan.fixed_plans import fixed_plan
from ...plan.joins import Join
from ...plan.pipelines import Instance, Run, pipelines_of
from ...plan.policy_filters import PolicyFilter, Reading
from ...plan.stages import Stage
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.scopes import Var
from ...typecheck.model import ANY, Type
from ...typecheck.rules.orders import (
    AGGREGATES,
    KEYED,
    SortKey,
    enums_in,
    has_typed_items,
    key_count,
    named_fields,
    sort_keys,
)
from ..analysis import type_inference as k
from ..analysis.effect_analysis import EffectAnalysis
from ..naming.routines import Routine, Routines
from ..python.code_writer import CodeWriter
from ..python.literals import string, tuple_of
from ..python.py_expr import PyExpr, async_suffix


class Lowering(Protocol):
    """The part of `RoutineLowering` that a query uses."""

    routine: Routine
    routines: Routines
    effects: EffectAnalysis
    out: CodeWriter
    substitutes: dict[int, PyExpr]

    def expr(self, node: n.Node) -> PyExpr: ...
    def unplanned(self, node: n.Node) -> PyExpr: ...
    def operands(self, nodes: Sequence[n.Node]) -> list[PyExpr]: ...
    def kind(self, node: n.Node) -> str: ...
    def py(self, var: Var) -> str: ...
    def temp(self, hint: str) -> str: ...
    def located(self, ex: PyExpr, span: Span) -> PyExpr: ...

    def use(self, name: str) -> str: ...
    def awaited(self, text: str, waits: bool, kind: str = k.ANY) -> PyExpr: ...
    def slot_path(self, cell: n.Cell, slot: n.Slot) -> str: ...
    def inlining(self, body: Body) -> Lowering: ...
    def copy_call(self, copy: Instance, args: Sequence[n.Expr]) -> PyExpr: ...


class QueryLowering:
    """Lowers the nodes that the planner has made part of a query, and typed sorts."""

    def __init__(self, lowering: Lowering, instance: Instance) -> None:
        self._lowering, self._instance, self._body = lowering, instance, instance.body
        self._code = pipelines_of(lowering.routines.program).code
        self._types = self._code.types

    def __contains__(self, node: object) -> bool:
        instance, run = self._instance, self._instance.runs.get(id(node))
        if run is not None:
            is_planned = bool(run.last or run.pipelines[0].policies)
            return is_planned or not self._code.source(self._body, run.node)
        if id(node) in instance.deferred:
            return not isinstance(node, n.Name | n.If | n.Match)
        return id(node) in instance.calls

    def has_fixed_plan(self, node: n.Node) -> bool:
        """Return whether `node` runs a query whose plan is known at compile time."""
        run = self._instance.runs.get(id(node))
        return run is not None and fixed_plan(self._code.program, self._instance, run) is not None

    def stream(self, loop: n.For) -> Run | None:
        """Return the query from which a loop takes its items page by page, if there is one."""
        run = self._instance.runs.get(id(loop.iterable))
        return run if run and run.last and run.last.method == "loop" else None

    def lower(self, node: n.Node) -> PyExpr:
        """Lower a node that is `in` this object."""
        lowering, run = self._lowering, self._instance.runs.get(id(node))
        value = self._value(node)
        stage = self._instance.stages.get(id(node))
        if run is None or (stage and stage[1].method == "response"):
            return value
        if not (isinstance(node, n.Call) and node.piped):
            return self._run(node, run, value)
        result = self._run(node, run, lowering.located(value, node.site))
        while isinstance(given := node.args[0], n.Call) and given.piped and given in self:
            node = given
        return lowering.located(result, node.site)  # the first stage reads the rows

    def _run(self, node: n.Node, run: Run, query: PyExpr) -> PyExpr:
        lowering, text = self._lowering, self._as_query(node, query)
        if run.last is not None:
            text += self._consumer(run.last)
            if run.last.method == "loop":
                return PyExpr(text, k.LIST)
        waits = lowering.effects.query_waits(run)
        kind = k.ANY if self._types.conversion(node) else lowering.kind(node) or k.ANY
        general = lowering.awaited(f"{text}.run{async_suffix(waits)}()", waits, kind)
        if (planned := self._planned(run, waits)) is None:
            return general
        return PyExpr(f"({planned.text} or [{general.text}])[0]", kind, awaits=waits)

    def _planned(self, run: Run, waits: bool) -> PyExpr | None:
        """Return the read that replaces a query, if its plan is known here."""
        lowering, plan = self._lowering, fixed_plan(self._code.program, self._instance, run)
        if plan is None or (plan.limit and not self._is_plain(Term(self._body, plan.limit))):
            return None
        terms = (term for one in plan.operands for term in inlined_terms(self._code, one))
        if any(
            lowering.effects.of(lowering.routines.of(x.body.root), x.node).waits
            for x in terms
            if not self._is_plain(x)
        ):
            return None
        operands = tuple_of([self._operand(operand) for operand in plan.operands])
        args = [
            lowering.slot_path(*plan.slot),
            string(plan.part),
            string(plan.shape),
            operands,
        ]
        if plan.limit:
            args.append(lowering.expr(plan.limit).text)
            if plan.is_single:
                args.append("True")
        return lowering.awaited(
            f"{lowering.use('std')}.planned{async_suffix(waits)}({', '.join(args)})", waits
        )

    def _value(self, node: n.Node) -> PyExpr:
        lowering, instance = self._lowering, self._instance
        if source := self._code.source(self._body, node):
            pipeline, *_ = instance.deferred.get(id(node)) or instance.runs[id(node)].pipelines
            args = [lowering.slot_path(*source.slot), string(source.part)]
            args += map(self._policy_filter, pipeline.policies)
            return PyExpr(f"{lowering.use('std')}.query({', '.join(args)})")
        if id(node) in instance.calls:
            return lowering.copy_call(
                instance.calls[id(node)], self._code.call(self._body, node)[1]
            )
        if id(node) not in instance.stages:
            return lowering.unplanned(node)
        given, stage = instance.stages[id(node)]
        rows, *values = lowering.operands((given, *stage.args))
        args = [one.text for one in values]
        if stage.keys:
            texts = dict(zip(map(id, stage.args), args, strict=True))
            args = [self._key(key, texts, columns) for key, columns in stage.keys]
            if stage.choices:
                args[0] = f"{args[0][:-1]}, {_literal(stage.choices)})"
        if stage.keys or stage.method == "agg":
            args.insert(0, self._order(given, [key.by for key, _ in stage.keys] or stage.args))
        return PyExpr(self._as_query(given, rows) + self._method(stage, args))

    def _as_query(self, node: n.Node, value: PyExpr) -> str:
        """Return a query for a value that, on another path, may be an ordinary List."""
        is_query = id(node) in self._instance.stages or self._code.source(self._body, node)
        return value.text if is_query else f"{self._lowering.use('std')}.query({value.text})"

    def _consumer(self, stage: Stage) -> str:
        if not stage.args:
            return self._method(stage, [])
        lowering, (condition,) = self._lowering, stage.args
        row = lowering.routine.scopes.variables[id(stage.node)]
        term = Term(self._body, condition)
        params = [lowering.py(row), *self._captures(term, row)]
        test = self._function(params, lambda: lowering.expr(condition))
        batched = ", batched=True" if lowering.effects.of(lowering.routine, condition).waits else ""
        return self._method(
            stage, [f"{lowering.use('Lambda')}({string(row.name)}, {test}{batched})"]
        )

    def _method(self, stage: Stage, args: list[str]) -> str:
        if stage.joins:
            parts = self._condition(stage.condition), *map(self._join, stage.joins)
            args.append(f"condition={self._lowering.use('std')}.joined({', '.join(parts)})")
        elif stage.condition is not None and not stage.keys and "column" not in stage.options:
            args.append(f"condition={self._condition(stage.condition)}")
        args += [f"{name}={_literal(value)}" for name, value in stage.options.items() if value]
        text = f".{stage.method}({', '.join(args)})"
        if stage.substrings is not None:
            text += f".requiring({self._condition(stage.substrings)})"
        if stage.before_maps:
            text += ".before_maps()"
        return f"{text}.in_store{_literal(stage.stored)}" if stage.stored else text

    # --- conditions -------------------------------------------------------------------------------

    def _policy_filter(self, planned: PolicyFilter) -> str:
        """Return a `somart.core.queries.policies.PolicyFilter`."""
        body, out = planned.policy.body, self._lowering.out
        lowering, awaits, span = self._lowering.inlining(body), out.awaits, out.span
        params = list(map(lowering.py, lowering.routine.scopes.function.variables[:3]))

        def lowered(reading: Reading) -> PyExpr:
            text = QueryLowering(lowering, Instance(body))._condition(reading.condition)
            out.awaits, out.span = awaits, span  # only its operands wait
            return PyExpr(f'("exact", {text})' if reading.is_exact else text)

        *readings, general = planned.readings
        parts = [self._function(params[:1], partial(lowered, general))]
        for reading in readings:
            function = self._function(params, partial(lowered, reading))
            parts.append(f"({_literal(reading.columns)}, {function})")
        return f"({planned.policy.is_public}, {', '.join(parts)})"

    def _join(self, join: Join) -> str:
        """Return the fields of a `somart.core.queries.joins.Join`."""
        slot, condition = self._lowering.slot_path(*join.source.slot), self._condition(
            join.condition
        )
        marks = f", {join.is_exact}, {join.intersects}" if join.is_exact or join.intersects else ""
        return f"({string(join.column)}, {slot}, {join.position}, {condition}{marks})"

    def _condition(self, condition: Condition) -> str:
        if isinstance(condition, Comparison):
            parts = [*map(string, condition[:2]), self._operand(condition.operand)]
        elif isinstance(condition, Junction):
            parts = [string(condition.op), *map(self._condition, condition.parts)]
        elif isinstance(condition, Split):
            parts = ['"if"', self._operand(condition.test), *map(self._condition, condition[1:])]
        else:
            return str(condition)
        return f"({', '.join(parts)})"

    def _operand(self, term: Term) -> str:
        """Lower an operand. One that may fail or wait becomes a function."""
        parts = list(inlined_terms(self._code, term))
        if all(map(self._is_plain, parts)):
            return self._term(term).text
        function = self._function(self._captures(term), lambda: self._term(term))
        if any(self._code.effects_in(one.body, one.node) & Effect.CLOCK for one in parts):
            return f"{self._lowering.use('std')}.unrecorded({function})"
        return function

    def _is_plain(self, term: Term) -> bool:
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

    def _captures(self, term: Term, row: Var | None = None) -> list[str]:
        """Return default arguments for the variables that may change before a query is run."""
        found = {}
        for one in inlined_terms(self._code, term):
            inner = {var for node, var in self._names(one) if not isinstance(node, n.Name | n.Call)}
            for _, var in self._names(one):
                if (var.writes > 1 or var.loops) and var not in {row, *inner, *one.bound}:
                    found[var] = "{0}={0}".format(self._lowering.py(var))
        return list(found.values())

    def _function(self, params: list[str], lower: Callable[[], PyExpr]) -> str:
        lowering, out = self._lowering, self._lowering.out
        awaits = out.awaits
        with out.capture() as lines:
            value = lower()
        waits = out.awaits > awaits
        if not (lines or waits or any("=" in one for one in params)):
            head = f"lambda {', '.join(params)}" if params else "lambda"
            return f"{head}: {value.text}"
        name, kind = lowering.temp("operand"), lowering.use("Value")
        typed = (x.replace("=", f": {kind} = ") if "=" in x else f"{x}: {kind}" for x in params)
        keyword = "async def" if waits else "def"
        with out.suite(f"{keyword} {name}({', '.join(typed)}) -> {kind}:"):
            out.replay(lines)
            out.add(f"return {value.text}")
        return name

    # --- orders -----------------------------------------------------------------------------------

    def ordered(self, name: str, args: Sequence[n.Expr], waits: bool, kind: str) -> PyExpr | None:
        """Lower a builtin that sorts or groups a List, unless its keys are untyped."""
        if name == "sort" and has_typed_items(self._types.of(args[0])):
            return self._sorted_items(args, kind)
        if name == TEXT_SEARCH:
            listed = [operand.text for operand in self._lowering.operands(args)]
            call = f"{self._lowering.use('std')}.{name}{async_suffix(waits)}({', '.join(listed)})"
            return self._lowering.awaited(call, waits, kind)
        if name not in KEYED or len(args) < 2 + (name == "agg"):
            return None
        if name in AGGREGATES:
            return self._aggregated(name, args, waits, kind)
        lowering, keys = self._lowering, sort_keys(self._types.declarations, args, self._types.of)
        by = [key.by for key in keys] if name == "sort_by" else args[1:2]
        has_lambda = any(self._types.of(one).kind == "Lambda" for one in by)
        if not (self._fields(args[0], by) or has_lambda or (name == "sort_by" and keys[1:])):
            return None
        rows, *texts = (one.text for one in lowering.operands(args))
        order = self._order(args[0], by)
        function, listed = "extreme_by", [texts[0], string(name)]
        if name == "sort_by":
            by_node = dict(zip(map(id, args[1:]), texts, strict=True))
            function, listed = "sort_by_keys", [self._key(key, by_node) for key in keys]
        text = f"std.{function}{async_suffix(waits)}({rows}, {order}, {', '.join(listed)})"
        return lowering.awaited(text, waits, kind)

    def _aggregated(
        self, name: str, args: Sequence[n.Expr], waits: bool, kind: str
    ) -> PyExpr | None:
        keys = key_count(args[1:], self._types.of) if name == "agg" else 1
        is_typed = name == "agg" and self._fields(args[0], args[1:])
        if not (is_typed or keys > 1 or self._types.of(args[1]).kind == "Lambda"):
            return None
        listed = [string(name), *(one.text for one in self._lowering.operands(args))]
        listed += [f"order={self._order(args[0], args[1:])}"] if is_typed else []
        listed += [f"key_count={keys}"] if keys > 1 else []
        text = f"{self._lowering.use('std')}.aggregated{async_suffix(waits)}({', '.join(listed)})"
        return self._lowering.awaited(text, waits, kind)

    def _sorted_items(self, args: Sequence[n.Expr], kind: str) -> PyExpr | None:
        if not self._code.program.has.typed_sort:
            return None
        rows, direction, *_ = *(one.text for one in self._lowering.operands(args)), "None"
        order = self.order_of(enums_in(self._types.declarations, self._types.of(args[0]).element))
        return PyExpr(f"std.sort_by_keys({rows}, {order}, (lambda x: x, {direction}))", kind)

    def _key(self, key: SortKey, texts: dict[int, str], columns: Sequence[str] = ()) -> str:
        direction = key.direction and literal_string(key.direction)
        word = texts.get(id(key.direction)) or string(direction or "asc")
        return f"({', '.join([texts[id(key.by)], word, *map(string, columns)])})"

    def _fields(self, rows: n.Expr, keys: Sequence[n.Expr]) -> dict[str, Type]:
        return named_fields(self._types.declarations, rows, keys, self._types.of)

    def _order(self, rows: n.Expr, keys: Sequence[n.Expr]) -> str:
        declarations, fields = self._types.declarations, self._fields(rows, keys)
        types = list(fields.values())
        for key in keys:
            if isinstance(key, n.Lambda) and not isinstance(key.body, n.Block):
                types.append(self._types.of(key.body))
            elif self._types.of(key).kind == "Lambda":
                types.append(ANY)
        enums = [name for kind in types for name in enums_in(declarations, kind)]
        return self.order_of(enums, {name: field.kind for name, field in fields.items()})

    def order_of(self, enums: Sequence[str], fields: dict[str, str] | None = None) -> str:
        """Return a `somart.core.queries.sorting.Order`."""
        variants = {name: tuple(self._code.program.sums[name]) for name in enums}
        args = [_literal(fields or {}), *([_literal(variants)] if variants else [])]
        return f"{self._lowering.use('std')}.Order({', '.join(args)})"


def _literal(value: object) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{string(a)}: {_literal(b)}" for a, b in value.items()) + "}"
    if isinstance(value, tuple):
        return tuple_of([_literal(item) for item in value])
    return string(value) if isinstance(value, str) else str(value)
