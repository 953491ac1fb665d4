"""Follows each read of a slot through calls, variables, branches and helpers to where it is run.

A query is deferred for as long as a later stage can make it cheaper and nothing can change its
result. A helper that takes or returns a deferred query is compiled again for that call.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from somart.core.model.query import (
    EQUAL,
    Alternatives,
    Comparison,
    Step,
    head_length,
    late_selection,
    with_step,
)

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.base.limits import QUERY_ALTERNATIVES, QUERY_HELPER_COPIES
from ..frontend.catalogue.builtins import ROW_STREAMS, TEXT_SEARCH, Effect
from ..frontend.program import Program, per_program, tracked
from ..resolve.annotations.scale_settings import BOUNDED
from ..resolve.code.bodies import Body
from ..resolve.code.scopes import Var
from ..resolve.data_flow.each_sources import EachSources
from .code import Args, Code, Source, code_of
from .columns import ColumnFinder, Path, Term
from .conditions import Condition, conjuncts, junction, parts_of
from .data_flow import data_flow
from .joins import may_fail
from .policy_filters import PolicyFilter, policy_filters
from .rankings import RankingReader
from .stages import PASSING, TESTS, Call, Demand, Stage, StageBuilder, loop_test, query_call


class Pipeline(NamedTuple):
    """The stages applied to `read`, which is an ordinary List if there is no `source`.

    The read and each stage come with the instance that evaluates them. The `policies` come
    before all stages, unless the system runs the query.
    """

    source: Source | None
    instance: Instance
    read: n.Node
    stages: tuple[tuple[Instance, Stage], ...] = ()
    steps: tuple[Step, ...] = ()
    policies: tuple[PolicyFilter, ...] = ()

    def then(self, instance: Instance, stage: Stage) -> Iterator[Pipeline]:
        if stage.method == TEXT_SEARCH:  # a blank query changes nothing
            yield self
        for added in stage.steps:
            steps = self.steps
            for step in added:
                steps = with_step(steps, step, lambda one: one.name)
            if stage.before_maps:
                start, middle, end = late_selection(steps)
                steps = steps[:start] + steps[middle:end] + steps[start:middle] + steps[end:]
            yield self._replace(stages=(*self.stages, (instance, stage)), steps=steps)


Pipelines = tuple[Pipeline, ...]
"""The alternatives that one value may be."""


class Run(NamedTuple):
    """The query that is run at `node`. `last` is the stage that its consumer adds, if any."""

    node: n.Node
    pipelines: Pipelines
    last: Stage | None = None


@dataclass(eq=False, repr=False)
class Instance:
    """A body as it is compiled for the queries in `params`. The other keys are ids of nodes.

    The value of a `deferred` node is a query, and so is the body's own if there is a `result`.
    """

    body: Body
    params: Mapping[Var, Pipelines] = frozendict()
    result: Pipelines = ()
    deferred: dict[int, Pipelines] = field(default_factory=dict)
    stages: dict[int, tuple[n.Expr, Stage]] = field(default_factory=dict)  # each after its input
    runs: dict[int, Run] = field(default_factory=dict)
    calls: dict[int, Instance] = field(default_factory=dict)

    def applied_stages(self) -> list[tuple[n.Node, Stage]]:
        """Return all stages, including those of loops, each after its input."""
        return [*self.stages.values(), *((x.node, x.last) for x in self.runs.values() if x.last)]

    def with_copies(self) -> Iterator[Instance]:
        """Yield this instance, and those of the helpers that were compiled for its calls."""
        yield self
        for callee in self.calls.values():
            yield from callee.with_copies()


@per_program
def pipelines_of(program: Program) -> ProgramPipelines:
    """Return the program's pipelines."""
    return ProgramPipelines(code_of(program))


class ProgramPipelines:
    """The instances of a program's bodies."""

    def __init__(self, code: Code) -> None:
        self.code, self.analyses = code, code.analyses
        reads = code.effects.in_bodies(code.graph.bodies, Effect.READ_SLOT | Effect.BACKFILL)
        listing = (one.body for one in reads if code.source(one.body, one.node))
        self.listing = {id(body.root) for body in code.graph.reaching(listing)}
        """The ids of the roots of the bodies that may list a slot."""
        claims = (x for x in code.graph.bodies if x.handler and BOUNDED in x.handler.annotations)
        self.bounded = {id(body.root) for body in code.graph.reachable(claims)}
        """Those of the `[bounded]` handlers, and of all that they call."""
        calls = code.effects.in_bodies(code.graph.bodies, Effect.ENVIRONMENT)
        downloads = code.graph.reachable(one.body for one in calls if one.name in ROW_STREAMS)
        self.with_indexed_alternatives = self.bounded | {id(body.root) for body in downloads}
        """Those that need an index for each alternative of a policy. A download runs no race."""

    @tracked
    def of(self, body: Body) -> Instance:
        """Return the instance that takes and returns ordinary values."""
        instance = Instance(body)
        if id(body.root) in self.listing and body.cell.kind != "test":
            _Tracer(_Tracing(self), instance, Demand.ALL).trace()
        return instance

    @tracked
    def policy_filters(self, cell: n.Cell, slot: n.Slot) -> tuple[PolicyFilter, ...]:
        return policy_filters(self.code, Source((cell, slot), "values"))


class _Tracing:
    """What the instances have in common that are made for one body, and the number of `copies`."""

    def __init__(self, pipelines: ProgramPipelines) -> None:
        self.pipelines, self.code = pipelines, pipelines.code
        self.copies = 0
        self._demands: dict[tuple[int, Demand], _Demands] = {}

    def demands(self, body: Body, returned: Demand) -> _Demands:
        if (id(body.root), returned) not in self._demands:
            self._demands[id(body.root), returned] = _Demands(self, body, returned)
        return self._demands[id(body.root), returned]


class _Demands:
    """What the consumers in one body need, if its caller needs `returned` of its result."""

    def __init__(self, tracing: _Tracing, body: Body, returned: Demand) -> None:
        self._tracing, self._code, self._body = tracing, tracing.code, body
        self._returned, self._types = returned, tracing.code.types
        self.flow = data_flow(tracing.code, body)
        self._variables: dict[Var, Demand] = {}
        self._calls: dict[int, Call | None] = {}

    def call(self, node: n.Node) -> Call | None:
        if id(node) not in self._calls:
            self._calls[id(node)] = query_call(self._code, self._body, node)
        return self._calls[id(node)]

    def of(self, node: n.Node) -> Demand:
        """Return what the consumer of an expression needs."""
        parent = self.flow.parent(node)
        if parent is None or self._types.conversion(node) is not None:
            return Demand.ALL
        if (call := self.call(parent)) is not None and call.input is node:
            return self.of(parent) if call.name in PASSING else call.demand
        if isinstance(parent, n.Let | n.Assign):
            return self.of_variable(self.flow.scopes.var(parent))
        if isinstance(parent, n.For) and parent.iterable is node:
            writes = self._code.effects_in(self._body, parent.body) & Effect.CHANGES
            return Demand.ALL if writes and not loop_test(parent) else Demand.EACH
        callee, args = self._code.helper(self._body, parent)
        if callee is not None:
            return self._of_argument(parent, callee, args, node)
        owner = self.flow.owner(node)
        if owner is None or not self._gives_lists(owner):
            return Demand.ALL
        return self._returned if owner is self._body.root else self.of(owner)

    def _gives_lists(self, owner: n.Node) -> bool:
        if owner is self._body.root:
            whole = self._types.result(self._body)
            if any(isinstance(one, n.Propagate) for one in self.flow.nodes):
                return False
        else:
            whole = self._types.of(owner)
        is_list = whole.kind == "List" and not whole.absence and not isinstance(owner, n.For)
        return is_list and all(map(self._is_list, self.flow.results[id(owner)]))

    def _is_list(self, node: n.Node) -> bool:
        found = self._types.of(node)
        return found.kind in ("List", "Never") and not found.absence

    def _of_argument(self, call: n.Node, callee: Body, args: Args, node: n.Node) -> Demand:
        at = next(at for at, arg in enumerate(args) if arg is node)
        if self._tracing.copies >= QUERY_HELPER_COPIES or callee.handler is None:
            return Demand.ALL
        if self._types.conversion(callee.handler.params[at]) is not None or not all(
            self._code.only_reads(self._body, later) for later in args[at + 1 :]
        ):
            return Demand.ALL
        inner = self._tracing.demands(callee, self.of(call))
        return inner.of_variable(inner.flow.scopes.function.variables[at])

    def of_variable(self, var: Var | None) -> Demand:
        """Return what the uses of a variable need. Each use of a deferred query runs it again."""
        if var is None:
            return Demand.ALL
        if var not in self._variables:
            self._variables[var] = Demand.SOME  # for `rows = rows |> …`
            self._variables[var] = self._of_uses(var) if self._can_defer(var) else Demand.ALL
        return self._variables[var]

    def _of_uses(self, var: Var) -> Demand:
        uses = self.flow.uses[var]
        demands = [self.of(use) for use in uses]
        if len(uses) > 1 and (selection := self._selection(var)):
            demands = [self._of_shared(use, var, *selection) for use in uses]
        whole = [use for use, one in zip(uses, demands, strict=True) if one < Demand.SOME]
        value = self._code.definition(self._body, var)
        if len(uses) == 1 or not whole:
            return min(demands)
        if len(whole) == 1 and (var.writes > 1 or self._is_alternative(var, *whole)):
            return Demand.SOME
        # One read can serve all uses, unless it would hold a whole slot in memory.
        return min(demands) if value and self._code.source(self._body, value) else Demand.ALL

    def _selection(self, var: Var) -> tuple[Source, bool] | None:
        """Return the source that a variable filters, and whether indexes serve all conditions."""
        rows, filters = self._code.definition(self._body, var), []
        while rows and (call := self.call(rows)) and call.name in ("filter", "sort_by", "reverse"):
            filters += [(rows, call)] if call.name == "filter" else []
            rows = call.input
        if not rows or (source := self._code.source(self._body, rows)) is None:
            return None
        stages = (self._stage(source, *one) for one in filters)
        return source, all(stage and None not in parts_of(stage.condition) for stage in stages)

    def _stage(self, source: Source, node: n.Node, call: Call) -> Stage | None:
        columns = ColumnFinder(self._code, source)
        return StageBuilder(columns, columns.row, Term(self._body, node)).of_call(call, ("", ()))

    def _of_shared(self, use: n.Node, var: Var, source: Source, is_exact: bool) -> Demand:
        """Return what one of several uses needs. If it reads the rows, the others share them."""
        parent = self.flow.parent(use) or use
        if (call := self.call(parent)) is None or call.input is not use:
            return self.of(use)
        if any(self.flow.scopes.var(node) is var for arg in call.args for node in walk(arg)):
            is_position = call.name in ("take", "drop", "slice")  # as for a median
            return Demand.EACH if is_position else self.of(use)
        if call.name in ("len", "agg", "distinct") and not is_exact:
            return Demand.EACH
        if call.name in ("sum_by", "avg_by") and is_exact:
            stage = self._stage(source, parent, call)
            if stage and stage.stored and self._may_fold(source):
                return Demand.SOME
        return self.of(use)

    def _may_fold(self, source: Source) -> bool:
        """Return whether the store may add up rows of a source, since no policy must test them."""
        if not self._code.is_filtered(self._body, source.slot[1]):
            return True
        policies = self._tracing.pipelines.policy_filters(*source.slot)
        return all(any(reading.is_exact for reading in policy.readings) for policy in policies)

    def _is_alternative(self, var: Var, use: n.Node) -> bool:
        """Return whether a use and the other ones are not all evaluated by every call."""
        others = (one for one in self.flow.uses[var] if one is not use)
        return bool(self.flow.enclosing(var, use)) or all(
            self.flow.enclosing(var, one) and not self.flow.repeaters(var, one) for one in others
        )

    def _can_defer(self, var: Var) -> bool:
        flow = self.flow
        if var.origin not in ("let", "param") or not flow.uses[var]:
            return False
        if self._code.effects.summary(self._body) & Effect.COMMIT:
            repeated = EachSources(self._code.graph, self._body).repeated_nodes()
            if any(id(use) in repeated for use in flow.uses[var]):
                return False  # later transactions need its value, and a timer stores it
        if any(var in one.copies for one in flow.scopes.functions.values()):
            return False
        return all(self._is_plain_write(var, one) for one in flow.writes[var]) and all(
            isinstance(use, n.Name)
            and not isinstance(flow.parent(use), n.Require | n.Not)
            and flow.is_undisturbed(var, use)
            and (not flow.repeaters(var, use) or self._is_lookup(var, use))
            for use in flow.uses[var]
        )

    def _is_plain_write(self, var: Var, write: n.Let | n.Assign) -> bool:
        if isinstance(write, n.Assign) and (
            write.op != "=" or self._code.resolution.update(self._body, write)
        ):
            return False
        is_branch = all(isinstance(x, n.If | n.Match) for x in self.flow.enclosing(var, write))
        is_list = var.writes == 1 or self._is_list(write.value)
        return is_branch and is_list and self._types.conversion(write) is None

    def _is_lookup(self, var: Var, use: n.Node) -> bool:
        """Return whether a repeated use selects rows by an index, in a lambda that runs at once."""
        code, body, parent = self._code, self._body, self.flow.parent(use)
        for node in self.flow.repeaters(var, use):
            name, _ = code.builtin(body, self.flow.parent(node) or node)
            is_applied = name in (*TESTS, "map")
            if isinstance(node, n.Lambda) and not is_applied:
                return False
        rows = code.definition(body, var)
        while rows and (call := self.call(rows)) and call.name == "filter":
            rows = call.input
        source, call = rows and code.source(body, rows), self.call(parent or use)
        if not (source and parent and call and call.input is use and call.name in TESTS):
            return False
        stage = self._stage(source, parent, call)
        parts = conjuncts(stage.condition) if stage else ()
        return any(isinstance(one, Comparison) and one.op == EQUAL for one in parts)


def _may_fail(test: Stage) -> bool:
    """Return whether a filter may fail for a row, which a later one must then not skip."""
    return test.substrings is None and may_fail(test.condition)


def _maps(pipeline: Pipeline) -> list[tuple[Instance, Stage]]:
    return [one for one in pipeline.stages if one[1].method == "map"]


class _Tracer:
    """Fills in one instance."""

    def __init__(self, tracing: _Tracing, instance: Instance, returned: Demand) -> None:
        self._tracing, self._code = tracing, tracing.code
        self._instance, self._body = instance, instance.body
        self._demands = tracing.demands(instance.body, returned)
        self._flow = self._demands.flow

    def trace(self) -> None:
        for node in self._flow.nodes:
            if found := self._value(node):
                self._deliver(node, found)
        self._instance.result = self._merged(self._flow.results[id(self._body.root)])

    def _value(self, node: n.Node) -> Pipelines:
        """Return the pipelines of an expression whose value is a query."""
        instance = self._instance
        if source := self._code.source(self._body, node):
            is_filtered = self._code.is_filtered(self._body, source.slot[1])
            policies = self._tracing.pipelines.policy_filters(*source.slot) if is_filtered else ()
            if id(self._body.root) in self._tracing.pipelines.with_indexed_alternatives:
                policies = tuple(x._replace(alternatives=Alternatives()) for x in policies)
            return (Pipeline(source, instance, node, policies=policies),)
        if isinstance(node, (n.If, n.Match)):
            return self._merged(self._flow.results[id(node)])
        if isinstance(node, n.Name):
            return self._variable(node)
        call = self._demands.call(node) if instance.deferred else None
        if call is None or id(call.input) not in instance.deferred:
            return self._helper(node)
        given = instance.deferred[id(call.input)]
        mapped, following = self._mapped_builder(node, given, call), self._following(node)
        stage = mapped and mapped.after_maps(call, following)
        stage = stage or self._stage_on_rows(node, call, given)
        if call.name == "sort" and all(
            x.stages and "order" in x.stages[-1][1].options for x in given
        ):
            stage = Stage(node, "presorted", (), ((Step("map"),),), ends=False)
        earlier = (x for rows in given for _, x in rows.stages if x.steps[0][0].name == "filter")
        if (stage.joins or stage.substrings) and any(map(_may_fail, earlier)):
            stage = stage._replace(joins=(), substrings=None)
        if stage.method == "filter":
            stage = stage._replace(condition=self._unrepeated(stage.condition, given))
        if stage.stored and call.name == "agg":
            reader = RankingReader(self._code, self._body, self._consumer)
            stage = stage._replace(ranking=reader.read(node, stage.stored))
        instance.stages[id(node)] = call.input, stage
        return self._extended(given, stage)

    def _unrepeated(self, condition: Condition, given: Pipelines) -> Condition:
        """Return a filter's condition without the equalities that its input already satisfies.

        A range serves only one equality of a column, so a second would make the query load its
        rows. A table's `where` often repeats the page's own test of the tenant.
        """
        known = set.intersection(*map(self._equalities, given))
        parts = conjuncts(condition)
        remaining = [part for part in parts if self._equality(part) not in known]
        return condition if len(remaining) == len(parts) else junction("&&", remaining)

    def _equalities(self, rows: Pipeline) -> set[tuple[str, Var]]:
        own = (x for at, x in rows.stages if at is self._instance and x.method == "filter")
        parts = (*conjuncts(stage.condition) for stage in own)
        return set(filter(None, map(self._equality, parts)))

    def _equality(self, condition: Condition) -> tuple[str, Var] | None:
        """Return the column and the variable of an `==`, if that variable is never assigned."""
        if not (isinstance(condition, Comparison) and condition.op == EQUAL):
            return None
        body, node, bound = condition.operand
        is_own_name = body is self._body and isinstance(node, n.Name)
        var = self._code.variable(body, node) if is_own_name else None
        return (condition.column, var) if var and var.writes == 1 and var not in bound else None

    def _stage_on_rows(self, node: n.Node, call: Call, given: Pipelines) -> Stage:
        stage = self._builder(node, given).of_call(call, self._following(node))
        assert stage is not None  # only a call that proposes has none, and its input is run
        # The store would fold the rows of a branch without its `map` or its `drop`.
        if stage.stored and any(rows.steps[head_length(rows.steps) :] for rows in given):
            ((step,),) = stage.steps
            return stage._replace(steps=((step._replace(packed=""),),), stored=None)
        return stage

    def _deliver(self, node: n.Node, found: Pipelines) -> None:
        """Pass a query on to its consumer, or run it."""
        instance, parent = self._instance, self._flow.parent(node)
        ends = id(node) in instance.stages and instance.stages[id(node)][1].ends
        call, last = parent and self._demands.call(parent), None
        source = self._code.source(self._body, node)
        if source and source.is_counted:
            ends, last = True, Stage(node, "len", (), ((Step("count"),),))
        # Mapping a whole slot page by page saves memory, even if all results are needed.
        streams = source and call and call.input is node and call.name == "map"
        streams = streams and self._code.types.conversion(node) is None
        if not ends and len(found) <= QUERY_ALTERNATIVES and (streams or self._demands.of(node)):
            if isinstance(parent, n.For):
                has_value = self._flow.owner(parent) is not None
                last = self._builder(parent, found).of_loop(parent, has_value)
            elif parent and call and call.proposes:
                last = self._builder(parent, found).of_call(call, ("", ()))
            else:
                instance.deferred[id(node)] = found
                return
        instance.runs[id(node)] = Run(node, self._extended(found, last) if last else found, last)

    def _extended(self, given: Pipelines, stage: Stage) -> Pipelines:
        return tuple(*before.then(self._instance, stage) for before in given)

    def _builder(self, node: n.Node, given: Pipelines) -> StageBuilder:
        unmapped = (one for one in given if head_length(one.steps) == len(one.steps))
        sources = [one.source for one in unmapped if one.source]
        columns = ColumnFinder(self._code, (sources or [x.source for x in given if x.source])[0])
        is_uniform = len({(id(one.slot[1]), one.part) for one in sources}) == 1
        # `==` is loose in a guard.
        row = columns.row if is_uniform and self._body.kind != "guard" else None
        return StageBuilder(columns, row, Term(self._body, node))

    def _mapped_builder(self, node: n.Node, given: Pipelines, call: Call) -> StageBuilder | None:
        """Return a builder for the results of pure maps, if all alternatives end in the same."""
        source, maps = given[0].source, _maps(given[0])
        if not (source and maps) or self._body.kind == "guard":
            return None
        for one in given:
            is_alike = one.source and one.source.slot[1] is source.slot[1] and one.source == source
            tail = [step.name for step in one.steps[head_length(one.steps) :]]
            is_same = [id(stage) for _, stage in _maps(one)] == [id(stage) for _, stage in maps]
            if not (is_alike and is_same and tail == ["map"] * len(maps)):
                return None
        columns = ColumnFinder(self._code, source)
        item: Path | Term | None = columns.row
        # A report runs a map with lookups once for each group of the store.
        allowed = Effect.READ_SLOT if call.name == "agg" and len(maps) == 1 else Effect.NONE
        for instance, stage in maps:
            body, (key,) = instance.body, stage.args
            if isinstance(key, n.Lambda) and self._is_pure(body, key, allowed):
                item = columns.applied(Term(body, key), item)
            else:
                return None
        return item and StageBuilder(columns, item, Term(self._body, node))

    def _is_pure(self, body: Body, function: n.Lambda, allowed: Effect) -> bool:
        captures = self._code.resolution.scopes(body).functions[id(function)].captures
        calls = (self._code.variable(body, x) for x in walk(function) if isinstance(x, n.Call))
        is_stable = all(var.writes == 1 for var in captures) and not any(calls)
        return is_stable and self._code.effects_in(body, function) in allowed

    def _following(self, node: n.Node) -> tuple[str, Args]:
        """Return the name and the arguments of the `_consumer` of a node."""
        consumer = self._consumer(node)
        return self._code.builtin(self._body, consumer) if consumer else ("", ())

    def _consumer(self, node: n.Node) -> n.Node | None:
        """Return the builtin whose input `node` is, also through a variable with a single use."""
        parent = self._flow.parent(node)
        var = self._flow.scopes.var(parent) if isinstance(parent, n.Let) else None
        if var is not None and var.writes == var.reads == len(self._flow.uses[var]) == 1:
            return self._consumer(*self._flow.uses[var])
        _, args = self._code.builtin(self._body, parent or node)
        return parent if args and args[0] is node else None

    def _merged(self, nodes: Iterable[n.Node], more: Pipelines = ()) -> Pipelines:
        instance, found = self._instance, more
        for node in nodes:
            found += instance.deferred.get(id(node), (Pipeline(None, instance, node),))
        return found if any(one.source for one in found) else ()

    def _variable(self, node: n.Name) -> Pipelines:
        instance, var = self._instance, self._flow.scopes.var(node)
        writes = self._flow.writes[var] if var is not None else ()
        is_query = var in instance.params or any(id(x.value) in instance.deferred for x in writes)
        if var is None or not is_query:
            return ()
        reaching = self._flow.reaching(var, node)
        given = instance.params.get(var, ()) if None in reaching else ()
        return self._merged((one.value for one in reaching if one), given)

    def _helper(self, node: n.Node) -> Pipelines:
        tracing, deferred = self._tracing, self._instance.deferred
        callee, args = self._code.helper(self._body, node)
        if callee is None:
            return ()
        pairs = zip(self._code.resolution.scopes(callee).function.variables, args, strict=False)
        params = {var: deferred[id(arg)] for var, arg in pairs if id(arg) in deferred}
        may_list = (
            id(callee.root) in tracing.pipelines.listing and tracing.copies < QUERY_HELPER_COPIES
        )
        if not params and not (may_list and self._demands.of(node)):
            return ()
        tracing.copies += 1
        copy = Instance(callee, params)
        _Tracer(tracing, copy, self._demands.of(node)).trace()
        if params or copy.result:
            self._instance.calls[id(node)] = copy
        return copy.result
