"""Lowers queries to calls of `somart.core.std.queries.LazyQuery`, each in a method of its own.

notes.values |> take(n)     →       await self.soma_query_page_notes(n).run_async()

                                    def soma_query_page_notes(self, n):
                                        return std.slot_query(self.notes, "values").take(n)
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial

from somart.core.model.program_spec import QUERY_FUNCTION

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import TEXT_SEARCH
from ...plan.columns import Term, inlined_terms
from ...plan.fixed_plans import FixedPlan, fixed_plan
from ...plan.folds import StoredFold
from ...plan.pipelines import Instance, Run, pipelines_of
from ...plan.rankings import GroupRanking
from ...plan.stages import Stage
from ...resolve.code.call_syntax import literal_string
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
from ..analysis import kinds as k
from ..python.code_writer import CodeLine, Method
from ..python.fragments import Fragment, fragment_of
from ..python.literals import dict_of, literal, string, tuple_of
from ..python.py_expr import ATOM, PyExpr, async_suffix
from ..python.unused_variables import mark_unused
from .query_conditions import ConditionLowering, Lowering
from .query_methods import QueryMethod


class QueryLowering:
    """Lowers the nodes that the planner has made part of a query, and typed sorts."""

    def __init__(self, lowering: Lowering, instance: Instance) -> None:
        self._lowering, self._instance, self._body = lowering, instance, instance.body
        self._code = pipelines_of(lowering.routines.program).code
        self._types = self._code.types
        self._conditions = ConditionLowering(lowering, instance.body)
        self._plans = lowering.module.plans
        self._inputs: set[int] = set()
        """The ids of the nodes that are being lowered as the input of a stage."""

    def __contains__(self, node: object) -> bool:
        instance, run = self._instance, self._instance.runs.get(id(node))
        if run is not None:
            is_planned = bool(run.last or run.pipelines[0].policies)
            return is_planned or not self._code.source(self._body, run.node)
        if id(node) in instance.deferred:
            return not isinstance(node, n.Name | n.If | n.Match)
        return id(node) in instance.calls

    def stream(self, loop: n.For) -> Run | None:
        """Return the query from which a loop takes its items page by page, if there is one."""
        run = self._instance.runs.get(id(loop.iterable))
        return run if run and run.last and run.last.method == "loop" else None

    def lower(self, node: n.Node) -> PyExpr:
        """Lower a node that is `in` this object."""
        lowering, run = self._lowering, self._instance.runs.get(id(node))
        if id(node) in self._inputs:
            return self._value(node)
        stage = self._instance.stages.get(id(node))
        if run is None or (stage and stage[1].method == "response"):
            return self._in_method(node, partial(self._value, node)) if stage else self._value(node)
        build = partial(self._runnable, run)
        query = self._in_method(node, build) if stage or run.last else build()
        if run.last and run.last.method == "loop":
            return self._at_first_stage(node, PyExpr(query.at(ATOM), k.LIST))
        waits = lowering.effects.query_waits(run)
        kind = k.ANY if self._types.conversion(node) else lowering.kind(node)
        result = lowering.awaited(f"{query.at(ATOM)}.run{async_suffix(waits)}()", waits, kind)
        return self._at_first_stage(node, result)

    def _at_first_stage(self, node: n.Node, result: PyExpr) -> PyExpr:
        """Locate the errors of running a pipeline at its first stage, which reads the rows."""
        if not (isinstance(node, n.Call) and node.piped):
            return result
        while isinstance(given := node.args[0], n.Call) and given.piped and given in self:
            node = given
        return self._lowering.located(result, node.site)

    # --- methods ----------------------------------------------------------------------------------

    def _in_method(self, node: n.Node, build: Callable[[], PyExpr]) -> PyExpr:
        """Lower the stages that end at `node` to a method, and return its call."""
        lowering, out = self._lowering, self._lowering.out
        span = out.span
        with self._passing_input(node) as inputs:
            free_temporaries = lowering.host.routine.names.checkpoint()
            with out.capture() as lines:
                query = build()
        body = out.unindented(lines)
        fragment = fragment_of(body, query.text)
        if fragment is None or not self._can_move(fragment):
            for name, text in inputs.items():
                out.add(f"{name} = {text}")
            out.lines.extend(lines)
            return query
        free_temporaries()
        body.append(CodeLine(0, f"return {query.text}", span))
        mark_unused(body, lowering.routine)
        names = list(dict.fromkeys([*inputs, *fragment.reads]))
        params = [f"{name}: {lowering.use('Value')}" for name in names]
        method = Method(self._method_name(node), params, body, fragment.waits)
        methods = lowering.module.queries_of(lowering.host.routine.cell)
        called = methods.add(QueryMethod(node.span, node.span.text, method))
        args = ", ".join(inputs.get(name, name) for name in names)
        return lowering.awaited(f"self.{called}({args})", fragment.waits)

    @contextmanager
    def _passing_input(self, node: n.Node) -> Iterator[dict[str, str]]:
        """Leave a call or a branch that a query continues in the handler. Yield it by its name."""
        lowering, first = self._lowering, node
        while id(first) in self._instance.stages and id(first) not in lowering.substitutes:
            first, _ = self._instance.stages[id(first)]
        is_named = isinstance(first, n.Name) or id(first) in lowering.substitutes
        if first is node or is_named or self._code.source(self._body, first):
            yield {}
            return
        value, name = lowering.expr(first), lowering.temp_for(first)
        lowering.substitutes[id(first)] = PyExpr(name, constant=True, pure=True)
        yield {name: value.text}
        del lowering.substitutes[id(first)]

    def _can_move(self, fragment: Fragment) -> bool:
        """Return whether code assigns no variable, and reads none that may lack a value."""
        for routine in (self._lowering.routine, self._lowering.host.routine):
            for var in routine.scopes.all_variables:
                name = routine.names.of(var)
                if name in fragment.binds or (var.origin == "assigned" and name in fragment.reads):
                    return False
        return True

    def _method_name(self, node: n.Node) -> str:
        """Name a query by its routine, and by its variable or else its slot."""
        lowering, routine = self._lowering, self._lowering.routine
        pipelines = self._instance.deferred.get(id(node)) or self._instance.runs[id(node)].pipelines
        subjects = [x.name for x in routine.nodes if type(x) is n.Let and x.value is node]
        subjects += (rows.source.slot[1].name for rows in pipelines if rows.source)
        words = [routine.name if routine.handler else self._body.kind]
        if not words[0].endswith(subjects[0]):
            words.append(subjects[0])
        if lowering.is_straight:
            words.append("straight")
        return "_".join(re.findall("[A-Za-z0-9]+", " ".join(words)))

    # --- stages -----------------------------------------------------------------------------------

    def _runnable(self, run: Run) -> PyExpr:
        """Return a query with the stage of its consumer, or as a `DirectQuery`."""
        if plan := self._direct_plan(run):
            return self._direct(run.node, plan)
        node, value = run.node, self._value(run.node)
        if isinstance(node, n.Call) and node.piped:
            value = self._lowering.located(value, node.site)
        text = self._as_query(node, value)
        if run.last is None:
            return PyExpr(text)
        return self._at_first_stage(node, PyExpr(text + self._consumer(run.last)))

    def _direct_plan(self, run: Run) -> FixedPlan | None:
        """Return the plan of a query whose stages need not even be built, as a rule."""
        lowering, is_plain = self._lowering, self._conditions.is_plain
        if (plan := fixed_plan(self._code.program, self._instance, run)) is None:
            return None
        args = (*stage.args for _, stage in run.pipelines[0].stages)
        if not all(isinstance(x, n.Lambda) or is_plain(Term(self._body, x)) for x in args):
            return None
        terms = (*inlined_terms(self._code, operand) for operand in plan.operands)
        waits = any(
            lowering.effects.of(lowering.routines.of(term.body.root), term.node).waits
            for term in terms
            if not is_plain(term)
        )
        return None if waits else plan

    def _direct(self, node: n.Node, plan: FixedPlan) -> PyExpr:
        lowering = self._lowering
        fallback = lowering.temp(QUERY_FUNCTION.removeprefix("_"))
        with lowering.out.suite(f"def {fallback}() -> {lowering.use('Value')}:"):
            lowering.out.add(f"return {self._value(node).text}")
        slot = lowering.slot_path(*plan.slot)
        if lowering.routines.shares(*plan.slot):
            slot += ".local"
        operands = self._conditions.operands(plan.operands)
        args = [slot, string(plan.part), self._plans.shape(plan.shape), operands, fallback]
        if plan.limit:
            args.append(f"most={lowering.expr(plan.limit).text}")
        if plan.is_single:
            args.append("is_single=True")
        return PyExpr(f"std.DirectQuery({', '.join(args)})")

    def _value(self, node: n.Node) -> PyExpr:
        lowering, instance = self._lowering, self._instance
        if source := self._code.source(self._body, node):
            pipeline, *_ = instance.deferred.get(id(node)) or instance.runs[id(node)].pipelines
            args = [lowering.slot_path(*source.slot), string(source.part)]
            if pipeline.policies:
                args.append(self._conditions.policies(source, pipeline.policies))
            return PyExpr(f"{lowering.use('std')}.slot_query({', '.join(args)})")
        if id(node) in instance.calls:
            return lowering.copy_call(
                instance.calls[id(node)], self._code.call(self._body, node)[1]
            )
        if id(node) not in instance.stages:
            return lowering.unplanned(node)
        given, stage = instance.stages[id(node)]
        self._inputs.add(id(given))
        rows, *values = lowering.operands((given, *stage.args))
        self._inputs.remove(id(given))
        args = [one.text for one in values]
        if stage.keys:
            texts = dict(zip(map(id, stage.args), args, strict=True))
            keys = [f"{self._key(key, texts)}, {self._columns(x)}" for key, x in stage.keys]
            if stage.choices:
                choices = {field: self._columns(x) for field, x in stage.choices.items()}
                keys[0] += f", choices={dict_of(choices)}"
            args = [f"std.SortBy({key})" for key in keys]
        if stage.keys or stage.method == "agg":
            args.insert(0, self._order(given, [key.by for key, _ in stage.keys] or stage.args))
        return PyExpr(self._as_query(given, rows) + self._method(stage, args))

    def _as_query(self, node: n.Node, value: PyExpr) -> str:
        """Return a query for a value that, on another path, may be an ordinary List."""
        is_query = id(node) in self._instance.stages or self._code.source(self._body, node)
        return value.text if is_query else f"{self._lowering.use('std')}.as_query({value.text})"

    def _consumer(self, stage: Stage) -> str:
        if not stage.args:
            return self._method(stage, [])
        lowering, (condition,) = self._lowering, stage.args
        row = lowering.routine.scopes.variables[id(stage.node)]
        term = Term(self._body, condition)
        params = [lowering.py(row), *self._conditions.captures(term, row)]
        test = self._conditions.function(params, lambda: lowering.expr(condition))
        batched = ", batched=True" if lowering.effects.of(lowering.routine, condition).waits else ""
        return self._method(
            stage, [f"{lowering.use('Lambda')}({string(row.name)}, {test}{batched})"]
        )

    def _method(self, stage: Stage, args: list[str]) -> str:
        conditions = self._conditions
        if stage.condition is not None and not stage.keys and "column" not in stage.options:
            args.append(f"condition={conditions.condition(stage.condition)}")
        text = f".{stage.method}({', '.join([*args, *self._keywords(stage.options)])})"
        if stage.joins:
            text += f".joining({', '.join(map(conditions.join, stage.joins))})"
        if stage.substrings is not None:
            text += f".requiring({conditions.condition(stage.substrings)})"
        if stage.before_maps:
            text += ".before_maps()"
        if stage.stored:
            text += self._in_store(stage.stored, stage.ranking)
        return text

    def _in_store(self, stored: StoredFold, ranking: GroupRanking | None) -> str:
        fields = stored._asdict() | {"packed": PyExpr(self._plans.column(stored.packed))}
        fields["lookups"] = tuple(
            (field, PyExpr(self._lowering.slot_path(*slot)))
            for field, slot in stored.lookups
            if self._lowering.routines.shares(*slot)
        )
        given = [name for name in fields if fields[name] != stored._field_defaults.get(name)]
        listed = ", ".join(f"{name}={literal(fields[name])}" for name in given)
        args = [f"std.StoredFold({listed})"]
        if ranking is not None:
            args.append(f"first={self._lowering.expr(ranking.size).text}")
            args += [f"by_measure={ranking.measure}", f"descending={ranking.descending}"]
        return f".in_store({', '.join(args)})"

    def _keywords(self, options: Mapping[str, object]) -> Iterator[str]:
        for name, value in options.items():
            if value and isinstance(value, tuple):
                yield f"{name}={self._columns(value)}"
            elif value:
                yield f"{name}={self._plans.column(value) if isinstance(value, str) else value}"

    def _columns(self, columns: Sequence[str]) -> str:
        return tuple_of(list(map(self._plans.column, columns)))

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
            function, listed = "sort_by_keys", [f"({self._key(key, by_node)})" for key in keys]
        callee = lowering.std_function(f"{function}{async_suffix(waits)}", args)
        text = f"{callee}({rows}, {order}, {', '.join(listed)})"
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
        rows, direction, *_ = *(one.text for one in self._lowering.operands(args)), "None"
        order = self.order_of(enums_in(self._types.declarations, self._types.of(args[0]).element))
        return PyExpr(f"std.sort_by_keys({rows}, {order}, (lambda x: x, {direction}))", kind)

    def _key(self, key: SortKey, texts: dict[int, str]) -> str:
        direction = key.direction and literal_string(key.direction)
        word = texts.get(id(key.direction)) or string(direction or "asc")
        return f"{texts[id(key.by)]}, {word}"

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
        enums = [*enums_in(declarations, kind) for kind in types]
        return self.order_of(enums, {name: field.kind for name, field in fields.items()})

    def order_of(self, enums: Sequence[str], fields: dict[str, str] | None = None) -> str:
        """Return a `somart.core.queries.sorting.Order`."""
        variants = {name: tuple(self._code.program.sums[name]) for name in enums}
        args = [literal(fields or {}), *([literal(variants)] if variants else [])]
        return f"{self._lowering.use('std')}.Order({', '.join(args)})"
