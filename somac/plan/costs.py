"""Adds up the reads of a handler, from the plans of its queries and through all that it calls."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property, reduce
from itertools import groupby

from somart.core.base import limits
from somart.core.model import query as q
from somart.core.model.query_joins import JOIN_ROWS_PER_KEY
from somart.core.model.query_plan import Access, Layout, Plan, equality_ranges, shape_of

from ..analyses.file_uses import file_uses
from ..analyses.rule_checks import is_checked_by_change, parts_reading
from ..analyses.rule_periods import periods_of
from ..frontend import nodes as n
from ..frontend.ast_walk import children
from ..frontend.base.limits import COSTED_CALLS
from ..frontend.catalogue.builtins import HIGHER_ORDER, Effect
from ..frontend.catalogue.slot_operations import HISTORY
from ..frontend.program import Program, per_program, sections
from ..resolve.access.policies import RowPolicy, policies_at, policies_of
from ..resolve.access.rights import is_exempt, rights_of
from ..resolve.annotations.scale_settings import SCAN, is_replicated, is_shared, is_shared_slot
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.annotations.slot_properties import UNIQUE
from ..resolve.annotations.unique_fields import can_enforce_unique, unique_fields
from ..resolve.annotations.wire_options import streams_files
from ..resolve.batched_reads import batched_reads, may_stop
from ..resolve.code.bodies import Body
from ..resolve.code.callgraph import call_graph
from ..resolve.code.effects import Operation
from ..resolve.code.jobs import batched_jobs, is_outside, is_unique, job_calls
from ..resolve.code.name_resolution import FoundSlot, LocalCall
from ..resolve.data_flow.rule_aggregates import balances
from ..resolve.data_flow.rule_reads import Read, RuleReads
from ..typecheck.rules.orders import KEYED
from .amounts import ONE, ZERO, Amount, Amounts, Arguments, Bound, Symbol, capacity_of, largest
from .code import Code, text_of
from .columns import Term, inlined_terms, is_spread
from .conditions import Condition, operands_of, parts_of
from .data_flow import data_flow
from .descriptions import Extent, column_text, extent_of, full_extent, selection_text
from .pipelines import Instance, Pipeline, Run
from .policy_filters import PolicyFilter
from .program_plans import Case, ProgramPlans
from .scan_advice import scan_advice
from .termination import FOR, WHILE, open_repetitions
from .verdicts import Cause, Cost, Growth
from .workflow_loops import is_single_round

NO_RANGE = "selects no index"
CHOSEN = "which the client chooses"
ENTRIES = "the index entries"
UNTIL_FULL = "until the page is full"
_NEIGHBOUR_READS = 16
"""Three pages of two rows, and the lookups of those rows by a filter."""

_FREE = Cost()
_BOOKKEEPING = {
    Effect.READ_STATE: 1,
    Effect.WRITE_STATE: 3,
    Effect.NEXT_ID: 1,
    Effect.READ_JOBS: 3,
    Effect.ENQUEUE: 3,
}
"""The most rows of the runtime's own tables that one operation reads."""
_INDEXED_ALTERNATIVES = "mark the handler `[bounded]`, which indexes its order for the policy"
_REPORTS = ("agg", "aggregate", "sum", "distinct", "count", "len")
_UNIT = n.Unit()


def _either(costs: Iterable[Cost]) -> Cost:
    return reduce(Cost.__or__, costs, _FREE)


def _unbounded(
    growth: Growth, text: str, node: n.Node, warns: bool = False, advice: str = ""
) -> Cost:
    return Cost(causes=(Cause(growth, text, node.span, warns, advice=advice),))


def _hidden_work(growth: Growth, text: str, node: n.Node, warns: bool = False) -> Cost:
    """Return the cost of work that grows although the handler's queries return few rows."""
    return Cost(causes=(Cause(growth, text, node.span, warns, is_hidden=True),))


def costs_for(plans: ProgramPlans) -> ProgramCosts:
    """Return the costs under some plans, for every combination of optional conditions."""
    costs = _costs_by_plans(plans.program)
    if plans not in costs:
        costs[plans] = ProgramCosts(plans)
    return costs[plans]


@per_program
def _costs_by_plans(_program: Program) -> dict[ProgramPlans, ProgramCosts]:
    return {}


def sent_files(program: Program, body: Body) -> list[n.Node]:
    """Return the expressions at which a call of `body` may put whole files into its result."""
    if not streams_files(program):
        return []
    uses = file_uses(program)
    sent = [*uses.sent_files(body, is_certain=True), *uses.sent_contents(body)]
    return sent + [*uses.encodings(callee) for callee in call_graph(program).reachable([body])]


class ProgramCosts:
    """The costs of a program's bodies. `properties` gives those of a slot, also implied ones.

    With `warnings_only`, it skips the combinations of optional conditions that cannot add a cause
    that warns. The bounds and the other causes are then incomplete.
    """

    def __init__(self, plans: ProgramPlans, warnings_only: bool = False) -> None:
        self.warnings_only = warnings_only
        self.plans, self.code = plans, plans.code
        self.calls: dict[Instance, _CallCost] = {}
        """The latest call of each instance, in which the stages that it has deferred are costed."""
        self._known: dict[tuple[int, str | int], tuple[Cost, Amount | None]] = {}
        """By instance and arguments, or by their number if the call has read none of them."""
        self._active: set[int] = set()
        self.is_restricted = bool(policies_of(plans.program))
        """Whether these are the costs for a caller under policies."""
        self.kept: tuple[n.Slot, ...] = ()
        """The slots in which a job keeps the right to a row, so that no policy selects a range."""
        self.has_shared_cells = any(is_shared(plans.program, x) for x in plans.program.live)

    def of(self, body: Body) -> Cost:
        """Return the cost of calling a body from outside."""
        instance, rights = self.plans.pipelines.of(body), rights_of(self.plans.program)
        cost = self.of_call(instance)[0] if rights.is_restricted(body) else _FREE
        if rights.is_restricted(body) and rights.kept_slots(body):
            of_job = ProgramCosts(self.plans, self.warnings_only)
            of_job.kept = rights.kept_slots(body)
            cost |= of_job.of_call(instance)[0]
        if rights.may_be_system(body):
            cost |= self.of_system.of_call(instance)[0]
        # A node first needs the migration fence, which is usually cached.
        if cost.round_trips:
            cost += Cost(ZERO, ONE)
        cost += self._chosen_limits(body, cost.rows) + self._sent_files(body)
        return replace(cost, repetitions=tuple(self._repetitions(body)))

    def _sent_files(self, body: Body) -> Cost:
        if not (sent := sent_files(self.plans.program, body)):
            return _FREE
        text, advice = "grows with the size of the files that it sends", "send `file_info(file)`"
        return Cost(causes=(Cause(Growth.KEY, text, sent[0].span, is_hidden=True, advice=advice),))

    def _chosen_limits(self, body: Body, rows: Bound) -> Cost:
        if body.handler is None or self.plans.is_helper(body) or not rows.chosen:
            return _FREE
        return _hidden_work(Growth.KEY, f"grows with {rows.chosen[0].text}, {CHOSEN}", body.handler)

    def _repetitions(self, body: Body) -> Iterator[Cause]:
        by_root = open_repetitions(self.plans.program)
        if not any(by_root.values()):
            return
        for callee in self.code.graph.reachable([body]):
            for reason, node in by_root.get(id(callee.root), ()):
                if reason != FOR:
                    subject = "the loop" if reason == WHILE else f"the recursion of {callee.name}"
                    yield Cause(Growth.BOUNDED, f"if {subject} ends", node.span)

    def of_call(
        self, instance: Instance, args: Arguments | None = None
    ) -> tuple[Cost, Amount | None]:
        """Return the cost of a call, and bounds on its result."""
        body, args = instance.body, args or Arguments()
        if self.is_restricted and is_exempt(body):
            return self.of_system.of_call(instance, args)
        if id(body.root) in self._active:
            return _FREE, None
        if len(self._known) > COSTED_CALLS:
            unknown = Bound.of(Symbol(f"the arguments of {body.name}", open=True))
            args = Arguments(args.nodes, lambda _: Amount(None, unknown, unknown))
        if instance.params or instance.result:  # its stages are costed in its latest call
            return self._of_new_call(instance, args)
        for_any = id(instance), len(args.nodes)
        if for_any in self._known:
            return self._known[for_any]
        if instance not in self.calls:  # most helpers cost the same for all arguments
            result = self._of_new_call(instance, args)
            self._known[(id(instance), args.text) if args.are_read else for_any] = result
            return result
        if (key := (id(instance), args.text)) not in self._known:
            self._known[key] = self._of_new_call(instance, args)
        return self._known[key]

    def _of_new_call(self, instance: Instance, args: Arguments) -> tuple[Cost, Amount | None]:
        body, effects = instance.body, self.code.effects.summary(instance.body)
        self._active.add(id(body.root))
        call = self.calls[instance] = _CallCost(self, instance, args)
        cost = call.of(body.root) if instance.params or effects & Effect.IMPURE else _FREE
        self._active.remove(id(body.root))
        is_recursive = id(body.root) in self.code.recursive
        if is_recursive and effects & (Effect.READ_SLOT | Effect.STATE):
            text = f"reads until the recursion of {body.name} ends"
            cost += _unbounded(Growth.PAGE, text, body.root)
        if body.handler is not None and SCAN in body.handler.annotations:
            cost = replace(cost, causes=tuple(x._replace(warns=False) for x in cost.causes))
        return cost, None if is_recursive else call.result()

    def of_part(self, body: Body, part: RuleReads) -> Cost:
        """Return the cost of evaluating a part of a rule for one id or row."""
        instance = self.plans.pipelines.of(body)
        call = self.calls[instance] = _CallCost(self, instance, Arguments())
        nodes = [function.body for function in part.lambdas] if part.over else [part.node]
        return _FREE if part.effects else sum(map(call.of, nodes), _FREE)

    def of_policies(self, policies: Iterable[RowPolicy], rows: Bound) -> Cost:
        """Return the cost of evaluating policies for some rows. None applies to their own reads."""
        inner, pipelines = self.of_system, self.plans.pipelines
        once = sum((inner.of_call(pipelines.of(policy.body))[0] for policy in policies), _FREE)
        # An evaluation starts over after each wait.
        return replace(once, rows=once.rows * rows * (once.round_trips + ONE))

    @cached_property
    def of_system(self) -> ProgramCosts:
        """The costs of code that runs as the system, as policies and rules do."""
        if not self.is_restricted:
            return self
        costs = ProgramCosts(self.plans, self.warnings_only)
        costs.is_restricted = False
        return costs

    def cases(self, run: Run) -> Iterator[Case]:
        """Yield the cases of a query that code with these rights can run."""
        for case in self.plans.cases(run):
            policies = case.pipeline.policies
            if not policies or case.is_restricted == self.is_restricted:
                yield case
            elif any(slot is case.source.slot[1] for slot in self.kept):
                yield case._replace(
                    is_restricted=True, unplanned=policies[0].policy, needs_rows=True
                )

    def reads(self, slot: FoundSlot, rows: Bound, round_trips: Bound) -> Cost:
        is_remote = is_shared_slot(self.code.program, *slot)
        return Cost(rows, round_trips if is_remote else ZERO)

    def missing_index(self, slot: n.Slot, node: n.Node, is_log: bool = False) -> Cost:
        """Return the cost of a lookup by index if the slot cannot have one."""
        annotations = slot_annotations(self.code.program, slot)
        if not (is_log or annotations.is_encrypted_on_disk):
            return _FREE
        reason = "a List has no index" if is_log else "an encrypted slot has no index on disk"
        text = f"grows with the slot {slot.name}, because {reason}"
        return _hidden_work(Growth.SLOT, text, node, annotations.persistent)

    def scan(self, slot: n.Slot, node: n.Node, reason: str = "", advice: str = "") -> Cost:
        is_persistent = slot_annotations(self.code.program, slot).persistent
        text = f"grows with the slot {slot.name}{reason}"
        return _unbounded(Growth.SLOT, text, node, is_persistent, advice)


class _CallCost:
    """The cost of one call of an instance."""

    def __init__(self, costs: ProgramCosts, instance: Instance, args: Arguments) -> None:
        self._costs, self._code = costs, costs.code
        self._instance, self._body = instance, instance.body
        self._scopes = costs.code.resolution.scopes(instance.body)
        self._batching = batched_reads(costs.code.program)
        self.amounts = Amounts(costs.code, instance, args)
        self._costly = _costly_nodes(costs.code, instance)
        self._prefetched: list[Bound] = []  # the lookups that each enclosing loop batches
        self._known: dict[int, Cost] = {}

    def result(self) -> Amount | None:
        if self._code.types.result(self._body).kind not in ("List", "Int"):
            return None
        results = data_flow(self._code, self._body).results[id(self._body.root)]
        return largest(map(self.amounts.of, results)) if results else None

    def of(self, node: n.Node | None) -> Cost:
        if node is None or id(node) not in self._costly or not self._scopes.runs(node):
            return _FREE
        if id(node) not in self._known:
            cost, run = self._own(node), self._instance.runs.get(id(node))
            self._known[id(node)] = cost + _query_cost(self._costs, run) if run else cost
        return self._known[id(node)]

    def _all(self, nodes: Iterable[n.Node | None]) -> Cost:
        return sum([cost for cost in map(self.of, nodes) if cost is not _FREE], _FREE)

    def _own(self, node: n.Node) -> Cost:
        match node:
            case n.If(test, then, otherwise):
                return self.of(test) + (self.of(then) | self.of(otherwise))
            case n.Match(subject, arms):
                tests = self._all([subject, *(arm.guard for arm in arms)])
                return tests + _either(self.of(arm.body) for arm in arms)
            case n.For() | n.While() if is_single_round(self._code.program, node):
                return self._all(children(node))
            case n.For():
                return self.of(node.iterable) + self._loop(node, node.iterable)
            case n.Each():
                rest = self.of(node.iterable) + self._loop(node.loop, node.iterable, Cost(ONE, ONE))
                return rest + self.of(node.rest and node.rest.body)
            case n.While():
                return self._until(self._all(children(node)), "the loop ends", node)
            case n.Let(value=n.Lambda()) if self._code.function(self._body, node):
                return _FREE  # it is costed where it is used
            case n.Lambda() | n.Name() if function := self._code.function(self._body, node):
                return self._until(
                    self.of(function.body), "a stored lambda is no longer called", node
                )
        return self._operands(node) + self._callees(node) + self._operation(node)

    def _until(self, cost: Cost, end: str, node: n.Node) -> Cost:
        return cost and cost + _unbounded(Growth.PAGE, f"reads until {end}", node)

    # --- repetition -------------------------------------------------------------------------------

    def _loop(self, loop: n.For, items: n.Expr, extra: Cost = _FREE) -> Cost:
        self._prefetched.append(ZERO)
        once = self.of(loop.body) + extra
        ahead, run = self._prefetched.pop(), self._instance.runs.get(id(items))
        if not once:
            return _FREE
        is_single = run and run.last and run.last.method == "matching"
        times = ONE if is_single else self.amounts.rounds(loop, items)
        batches = (ahead * times).pages(limits.READ_BATCH_ITEMS)
        if may_stop(loop):
            batches += Bound.of(2)  # it starts with small ones
        return self.repeated(once, times, loop) + Cost(ZERO, batches if ahead else ZERO)

    def repeated(self, once: Cost, times: Bound, node: n.Node) -> Cost:
        total = Cost(once.rows * times, once.round_trips * times, once.causes)
        if once:
            for symbol in (*times.open, *total.rows.open):
                slot = self._code.resolution.find_slot(self._body.cell, symbol.slot)
                text = f"grows with {symbol.text}"
                total += (
                    self._costs.scan(slot[1], node) if slot else _unbounded(Growth.KEY, text, node)
                )
        return total

    def applied(self, argument: n.Expr, times: Bound, name: str) -> Cost:
        """Return the cost of the builtin `name` calling an argument, if that is a lambda."""
        function = self._code.function(self._body, argument)
        once = self.of(function and function.body)
        total = self.repeated(once, times, argument)
        if not (function and once.round_trips) or name == "reduce":
            return total
        if not self._batching.is_batched(self._body, function):
            return total
        batches = (times * once.rows).pages(limits.READ_BATCH_ITEMS)
        if name in ("any", "all", "find"):
            batches += Bound.of(2)  # these start with small ones
        return replace(total, round_trips=once.round_trips * batches)

    def _operands(self, node: n.Node) -> Cost:
        """Return the cost of a node's children, with the lambdas that it applies."""
        code, body = self._code, self._body
        name, args = code.builtin(body, node)
        if name in (*HIGHER_ORDER, *KEYED) and args and not isinstance(args[0], n.Str):
            functions = {
                id(arg): callback for arg in args if (callback := code.function(body, arg))
            }
            cost = self._all(arg for arg in args if id(arg) not in functions)
            if id(node) not in self._instance.stages:
                for callback in functions.values():
                    if self.of(callback.body):
                        cost += self.applied(callback, self.amounts.of(args[0]).size, name)
            return cost
        target = code.call(body, node)[0]
        called = code.definition(body, target.var) if isinstance(target, LocalCall) else None
        return self._all([*children(node), called.body if isinstance(called, n.Lambda) else None])

    # --- calls and single reads -------------------------------------------------------------------

    def _callees(self, node: n.Node) -> Cost:
        total = _FREE
        for edge in self._code.graph.edges_at(self._body, node):
            copy, handler = self._instance.calls.get(id(node)), edge.callee.handler
            omitted = handler.params[len(edge.args) :] if handler else ()
            args = [*edge.args, *(param.default or _UNIT for param in omitted)]
            if id(edge.callee.root) in self._code.recursive:
                args = []
            callee = copy or self._costs.plans.pipelines.of(edge.callee)
            cost, result = self._costs.of_call(callee, Arguments(args, self.amounts.of))
            if result is not None and edge.kind == "call":
                self.amounts.known[id(node)] = result
            total = total | cost if edge.computed else total + cost
        return total

    def _operation(self, node: n.Node) -> Cost:
        operation = self._code.effects.at(self._body, node)
        if operation is None or self._code.source(self._body, node):
            return _FREE
        if operation.slot is not None:
            cost = self._slot_operation(operation, operation.slot)
        elif operation.effects & Effect.CANCEL:
            cost = _unbounded(Growth.KEY, "grows with the pending jobs", node)
        else:
            rows = Bound.of(
                sum(x for effect, x in _BOOKKEEPING.items() if effect & operation.effects)
            )
            lookups = 3 if is_unique(node) else 0
            if operation.name == "job_status":
                lookups += 1
            if lookups:
                calls = (call for call in job_calls(self._code.program) if is_unique(call.node))
                # A lookup reads a status and its job in each cell that has unique jobs.
                batched = {id(cell) for cell, _ in batched_jobs(self._code.program)}
                cells = batched | {id(call.caller.cell) for call in calls}
                rows += Bound.of(2 * lookups * len(cells) + bool(batched))  # and the progress
            cost = Cost(rows, rows if self._costs.has_shared_cells else ZERO)
        is_lookup = self._prefetched and cost.round_trips == ONE and not is_outside(self._body)
        if is_lookup and self._batching.is_prefetched(self._body, node):
            self._prefetched[-1] += ONE
            cost = replace(cost, round_trips=ZERO)
        cost += self._policies(operation)
        return cost + self._rules(operation) if operation.effects & Effect.WRITE_DATA else cost

    def _policies(self, operation: Operation) -> Cost:
        policies = policies_at(self._code.program, operation)
        if not policies or not self._costs.is_restricted:
            return _FREE
        if operation.name == "len":
            return self._costs.scan(policies[0].slot, operation.node)
        if operation.name == HISTORY:
            return self._costs.of_policies(policies, self._versions(operation))
        once = self._costs.of_policies(policies, ONE)
        once += self._costs.reads((policies[0].body.cell, policies[0].slot), ONE, ONE)
        # A write reads the old row, and then tests it and the new one.
        return once + once + once if operation.effects & Effect.WRITE_DATA else once

    def _versions(self, history: Operation) -> Bound:
        """Return how many rows a `history` reads: its changes, some more, and the row itself."""
        return self.amounts.of(history.node).size + Bound.of(limits.HISTORY_REORDERED + 3)

    def _slot_operation(self, operation: Operation, slot: FoundSlot) -> Cost:
        name, annotations = operation.name, slot_annotations(self._code.program, slot[1])
        if name in ("values", "keys", "list"):  # as a Map in a guard, or with stray arguments
            return self._costs.scan(slot[1], operation.node)
        if name == HISTORY:
            return self._costs.reads(slot, self._versions(operation), Bound.of(2))
        rows = {"get": 1, "has": 1, "delete": 1, "len": 2}.get(name, 0)
        if operation.effects & Effect.WRITE_SLOT:
            blocks = sections(slot[0], n.Memory)
            if any(block.invariants and slot[1] in block.slots for block in blocks):
                rows += 3
        if name in ("set", "append"):
            rows += annotations.write_reads_old_row
            rows += 2 * len(unique_fields(self._code.program, slot[1]))
            if annotations.has_capacity:
                rows += 2
            if annotations.evicts:
                rows += 2
        cost = self._costs.reads(slot, Bound.of(rows), Bound.of(rows))
        if name in ("set", "append") and (uniques := unique_fields(self._code.program, slot[1])):
            scan = self._costs.missing_index(slot[1], operation.node, is_log=name == "append")
            capacity = capacity_of(slot)
            cost += Cost(Bound.of(capacity * len(uniques))) if scan and capacity else scan
        return cost

    def _rules(self, write: Operation) -> Cost:
        """Return the cost of the rules that a write makes the commit evaluate."""
        total = _FREE
        cascades = self._code.effects.cascades(write)
        for cascade in cascades:
            assert cascade.slot is not None
            text = f"grows with the rows of {cascade.slot[1].name} that it reaches by cascade"
            total += _unbounded(Growth.KEY, text, write.node)
        for body, part in parts_reading(self._code.program, write.slot and write.slot[1]):
            reads = [
                read
                for read in part.reads
                if (write.slot and write.slot[1] is read.member and read.is_affected_by(write))
                or (isinstance(read.member, n.Machine) and write.effects & Effect.WRITE_STATE)
            ]
            if reads:  # for the ids that the old and the new row belong to
                total += self._rule_part(body, part, reads, write)
        return total

    def _rule_part(self, body: Body, part: RuleReads, reads: list[Read], write: Operation) -> Cost:
        program = self._code.program
        if periods_of(program, body, part):
            text = f"if {body.name} holds, and applies to the rows next to the written one"
            assumed = Cause(Growth.BOUNDED, text, write.node.span, is_accepted=True)
            return Cost(Bound.of(_NEIGHBOUR_READS), Bound.of(4)) + Cost(causes=(assumed,))
        if is_checked_by_change(program, body, part):
            lookups = Bound.of(4 * len(part.reads))  # for two parents, before and after the write
            text = f"if {body.name} holds, and a new parent has few children"
            assumed = Cause(Growth.BOUNDED, text, write.node.span, is_accepted=True)
            cost = Cost(lookups, lookups) + Cost(causes=(assumed,))
            balanced = balances(program, body, part)
            summed = {id(total.read.node) for total in balanced.sums} if balanced else set()
            reads = [read for read in reads if id(read.node) not in summed]
        else:
            once = self._costs.of_system.of_part(body, part) + Cost(Bound.of(2), Bound.of(2))
            cost = once + once
        cost = sum((self._other_ids(part, read, write) for read in reads), cost)
        # A rule that scans is an error by itself, unless its author has accepted the cost.
        return replace(cost, causes=tuple(cause._replace(warns=False) for cause in cost.causes))

    def _other_ids(self, part: RuleReads, read: Read, write: Operation) -> Cost:
        """Return the cost of checking a rule for the rows that may refer to a written one."""
        if read in self._costs.plans.referring and read.parent is not None:
            if read.needs_row:
                first = Bound.of(3 * limits.RULE_FIRST_ROWS)  # the first that refers to it decides
                return Cost(first, Bound.of(3) if self._costs.has_shared_cells else ZERO)
            text = f"grows with the rows of {read.parent.member.name} that refer to it"
            return _unbounded(Growth.KEY, text, write.node)
        listed = (other.member for other in part.reads if read.rows == "any" != other.rows)
        scans = (
            self._costs.scan(member, read.node) for member in listed if isinstance(member, n.Slot)
        )
        return sum(scans, _FREE)


def _costly_nodes(code: Code, instance: Instance) -> set[int]:
    """Return the ids of the nodes that may have a cost, which most of a page's code cannot.

    They are or contain an operation, a query, a call, or a variable that holds a lambda.
    """
    known, body = _costly_by_instance(code.program), instance.body
    if instance not in known:
        costly = known[instance] = {*instance.runs, *(id(x.node) for x in code.graph.steps(body))}
        costly.update(id(operation.node) for operation in code.effects.own(body))
        nodes, scopes = code.resolution.nodes(body), code.resolution.scopes(body)
        lets = (x for x in nodes if isinstance(x, n.Let) and isinstance(x.value, n.Lambda))
        functions = set(filter(None, map(scopes.var, lets)))
        for node in reversed(nodes):  # children first
            if scopes.var(node) in functions or not costly.isdisjoint(map(id, children(node))):
                costly.add(id(node))
    return known[instance]


@per_program
def _costly_by_instance(_program: Program) -> dict[Instance, set[int]]:
    return {}


def _query_cost(costs: ProgramCosts, run: Run) -> Cost:
    lambdas: dict[object, Cost] = {}
    cases = _cases_that_may_warn(costs, run, lambdas) if costs.warnings_only else costs.cases(run)
    total = _either(_QueryCost(costs, run, case, lambdas).cost() for case in cases)
    for pipeline in run.pipelines:
        if pipeline.source and pipeline.policies and costs.is_restricted:
            total = _with_policy_filters(costs, pipeline.source.slot, pipeline.policies, total)
        if pipeline.source is None:
            size = costs.calls[pipeline.instance].amounts.of(pipeline.read).size
            total |= _lambdas(costs, pipeline, size, skipped=0)
    return total


def _cases_that_may_warn(
    costs: ProgramCosts, run: Run, lambdas: dict[object, Cost]
) -> Iterator[Case]:
    """Yield the first case of each pipeline, and the others unless they cannot add a warning.

    For `t.project == id && (tag == () || t.tag == tag)`, with an index of `project`, that is
    one case: whatever else a request filters by, it reads within one project.
    """
    selective: dict[tuple[int, ...], bool] = {}  # by slot and clause, which the orders share

    def is_selective(case: Case, clause: q.Clause) -> bool:
        key = id(case.source.slot[1]), *map(id, clause)
        if key not in selective:
            selective[key] = _is_selective(costs.plans.layout(case.source.slot), case, clause)
        return selective[key]

    for _, group in groupby(costs.cases(run), key=lambda case: id(case.pipeline)):
        first, *others = group
        yield first
        if others and _QueryCost(costs, run, first, lambdas).may_warn_in_any_range(others):
            yield from others
            continue
        for case in others:
            if case.unplanned or not all(is_selective(case, x) for x in case.clauses):
                yield case


def _is_selective(layout: Layout, case: Case, clause: q.Clause) -> bool:
    """Return whether each narrowest range of a clause has an equality that is no yes-or-no test."""
    ranges = list(equality_ranges(layout, *shape_of([clause])))
    most = max(map(len, ranges), default=0)
    narrowest = [[clause[at] for at in equal] for equal in ranges if len(equal) == most]
    return bool(narrowest) and not any(all(map(case.is_share, equal)) for equal in narrowest)


def _with_policy_filters(
    costs: ProgramCosts, slot: FoundSlot, filters: Sequence[PolicyFilter], query: Cost
) -> Cost:
    """Add the operands of read policies, and the one row that is tested if they admit none."""
    policies = [policy_filter.policy for policy_filter in filters]
    operands = sum(
        max(_reading_operands(costs, reading.condition) for reading in policy.readings)
        for policy in filters
    )
    query |= costs.reads(slot, ONE, ONE) + costs.of_policies(policies, ONE)
    return query + costs.of_policies(policies, Bound.of(operands)) if operands else query


def _reading_operands(costs: ProgramCosts, condition: Condition) -> int:
    terms = (*inlined_terms(costs.code, operand) for operand in operands_of(condition))
    effects = (costs.code.effects_in(term.body, term.node) for term in terms)
    return sum(bool(effect & (Effect.READ_SLOT | Effect.STATE)) for effect in effects)


def _lambdas(costs: ProgramCosts, pipeline: Pipeline, rows: Bound, skipped: int) -> Cost:
    """Return the cost of a pipeline's lambdas, except for the first `skipped` filters."""
    total = _FREE
    for instance, stage in pipeline.stages:
        call, is_filter = costs.calls[instance], stage.steps[0][0].name == "filter"
        is_replaced, skipped = is_filter and skipped > 0, skipped - is_filter
        # The operands are parts of the lambda, so each costs at most as much as one call of it.
        operands = Bound.of(_reading_operands(costs, stage.condition))
        times = operands if is_replaced and not stage.keys else rows + operands
        if stage.method == "flatten":
            rows = Bound.of(Symbol("the items of the rows", open=True))
        if not times:
            continue
        for arg in stage.evaluates:
            if isinstance(stage.node, n.For):
                total += call.repeated(call.of(arg), times, arg)
            else:
                total += call.applied(arg, times, stage.method)
    return total


def _is_confined(case: Case, plan: Plan) -> bool:
    """Return whether some route of a plan reads only within keys or closed ranges."""

    def confines(access: Access, clause: q.Clause) -> bool:
        ops = {clause[at].op for at in access.used if not case.is_share(clause[at])}
        return bool(ops & {q.EQUAL, q.IN, q.PREFIX}) or {op[0] for op in ops} >= {"<", ">"}

    return any(x.accesses and all(map(confines, x.accesses, case.clauses)) for x in plan.routes)


class _QueryCost:
    """The cost of one case of a query. Its cases share the costs of their `lambdas`."""

    def __init__(
        self, costs: ProgramCosts, run: Run, case: Case, lambdas: dict[object, Cost]
    ) -> None:
        self._run, self._lambdas = run, lambdas
        self._costs, self._case, self._slot = costs, case, case.source.slot
        self._plan: Plan = costs.plans.plan(case)
        self._route, self._read = self._plan.routes[0], case.pipeline.read

    def cost(self) -> Cost:
        pipeline, route = self._case.pipeline, self._route
        total = self._reads()
        is_paged = route.sorts or self._plan.order == () or self._plan.sorts_keys(route)
        if self._is_streamed() and total.growth and is_paged and not route.races:
            text = f"grows with the rows of {self._slot[1].name} that it streams"
            total = _unbounded(Growth.KEY, text, self._read)
        if not total.growth:
            for symbol in total.rows.open:
                total += _unbounded(Growth.KEY, f"grows with {symbol.text}", self._read)
        rows = ONE if total.growth else total.rows
        filters = [step.name for step in pipeline.steps[: self._plan.head]].count("filter")
        is_trusted = route.exact and all(access.index for access in route.accesses or ())
        trusted_filters = filters if is_trusted else 0
        key = id(pipeline), repr(rows), trusted_filters
        if key not in self._lambdas:
            self._lambdas[key] = _lambdas(self._costs, pipeline, rows, trusted_filters)
        total += self._lambdas[key]
        if self._case.is_restricted:
            total += self._costs.of_policies(
                (policy_filter.policy for policy_filter in pipeline.policies), rows
            )
        if self._plan.indexes and (scan := self._costs.missing_index(self._slot[1], self._read)):
            capacity = capacity_of(self._slot)
            total += Cost(Bound.of(capacity)) if capacity else scan
        if self._case.parent:
            total += self._costs.reads(self._case.parent.parent, ONE, ONE)
        total += self._counted_entries()
        is_log = self._case.source.part == "list"
        return total + self._costs.reads(self._slot, ONE, ONE) if is_log else total

    def may_warn_in_any_range(self, others: Sequence[Case]) -> bool:
        """Return whether `others` of this pipeline may add a warning even with narrow ranges."""
        limit, assumed = self._limit()
        lists = {
            id(x): x for case in others for clause in case.clauses for x in clause if x.op == q.IN
        }
        sizes = [limit, *map(self._length, lists.values())]
        # A loop around the query warns if the query reads anything, or as many rows as a slot has.
        if not self._reads() or any(symbol.slot for size in sizes for symbol in size.open):
            return True
        work = assumed + self._costs.missing_index(self._slot[1], self._read)
        work += _lambdas(self._costs, self._case.pipeline, ONE, skipped=0)
        return any(cause.warns for cause in work.causes)

    def _counted_entries(self) -> Cost:
        """Return the work of a count. The store knows only the size of a whole slot."""
        # Under a policy, a count reads rows after all if a claim has an unexpected type.
        visits_entries = self._route.indexes or self._case.is_restricted
        is_count = extent_of(self._case, self._plan) is Extent.COUNT and visits_entries
        if not is_count or self._is_unique() or capacity_of(self._slot) is not None:
            return _FREE
        selection = selection_text(self._case, self._route.accesses)
        text = f"grows with {ENTRIES} of {self._slot[1].name}{selection}"
        cost = _unbounded if self._case.is_restricted else _hidden_work
        return cost(Growth.KEY, text, self._read)

    def _may_read_all(self) -> bool:
        """Return whether no route confines a persistent slot to some key or closed range."""
        is_persistent = slot_annotations(self._costs.code.program, self._slot[1]).persistent
        return is_persistent and not self._is_confined()

    def _is_confined(self) -> bool:
        return _is_confined(self._case, self._plan)

    def _reads(self) -> Cost:
        extent, ranges, name = extent_of(self._case, self._plan), self._ranges(), self._slot[1].name
        if self._case.is_restricted and capacity_of(self._slot) is not None:
            extent = full_extent(self._plan) if extent is Extent.COUNT else extent
        if extent is Extent.COUNT or self._is_unique():
            return self._costs.reads(self._slot, ranges, ONE if extent is Extent.COUNT else ranges)
        if extent is Extent.FIRST:
            limit, assumed = self._limit()
            pages = limit.pages(limits.ROWS_PER_PAGE)
            if self._route.backwards:  # a page reads the ties of its last row again, forwards
                limit, pages = limit + limit + pages + pages, pages * Bound.of(3)
            return self._costs.reads(self._slot, limit * ranges, pages) + assumed
        if (capacity := capacity_of(self._slot)) is not None and not is_spread(self._slot):
            passes = (
                3 if self._route.races or self._route.backwards or extent is Extent.GROUPS else 1
            )
            rows = Bound.of(passes * capacity) * ranges
            small = passes * capacity.bit_length() if extent is Extent.UNTIL_FULL else passes
            trips = rows.pages(limits.ROWS_PER_PAGE) + Bound.of(small)
            return self._costs.reads(self._slot, rows, trips)
        if self._plan.fold is not None:
            return self._folded(self._plan.fold.access)
        if (narrower := self._narrower_rows()) and not self._is_confined():
            return _unbounded(Growth.KEY, f"grows with {narrower}", self._read)
        reason, is_page = "", extent is Extent.UNTIL_FULL
        if (policy := self._case.unplanned) and extent is not Extent.RANGES:
            # A caller who may read none of the rows never fills a page.
            extent = full_extent(self._plan)
            reason = f', because policy "{policy.node.name}" {NO_RANGE}'
        advice = "" if reason else scan_advice(self._costs.code, self._case, self._plan)
        if extent is Extent.ALL or (extent is Extent.RANGES and self._has_only_flags()):
            return self._costs.scan(self._slot[1], self._read, reason, advice)
        if extent is Extent.UNTIL_FULL:
            # A race between exact routes ends with the rows that match.
            is_exact = self._route.races and self._plan.routes[1].exact
            if is_exact and self._case.has_alternatives:  # those may be a share of the slot
                is_exact, advice = False, _INDEXED_ALTERNATIVES
            warns = not is_exact and self._may_read_all()
            return _unbounded(Growth.PAGE, f"reads {name} {UNTIL_FULL}", self._read, warns, advice)
        last = self._case.pipeline.stages[-1][1].method if self._case.pipeline.stages else ""
        is_report = extent is Extent.RANGES and last in _REPORTS
        text = f"the rows of {name}{selection_text(self._case, self._route.accesses)}"
        if extent is Extent.GROUPS:
            text = f"the distinct values of {column_text(self._plan.grouped)} in {name}"
            if self._plan.tail[-1].name == "tally":
                text = f"{ENTRIES} of {name}{selection_text(self._case, self._route.accesses)}"
        warns = (is_report or is_page) and self._may_read_all()
        advice = advice if warns else ""
        return _unbounded(Growth.KEY, f"grows with {text}{reason}", self._read, warns, advice)

    def _narrower_rows(self) -> str:
        """Describe the rows of one key, to which a race confines the query, or return ""."""
        plans, case = self._costs.plans, self._case
        if self._is_streamed():  # it runs no race
            return ""
        for join, partners, narrowed, is_certain in plans.joins(self._run):
            own = [x for x in narrowed if x.pipeline.read is self._read]
            own = [x for x in own if x.is_restricted == case.is_restricted]
            # The rows with a value, such as the buyers of a country, may be a share of their slot.
            are_links = is_certain and join.position is not None
            if are_links and own and all(_is_confined(x, plans.plan(x)) for x in (*partners, *own)):
                links = selection_text(partners[0], plans.plan(partners[0]).routes[0].accesses)
                return f"the rows of {join.source.slot[1].name}{links}, and the rows they select"
        return ""

    def _is_streamed(self) -> bool:
        stages = self._case.pipeline.stages
        return bool(stages) and stages[-1][1].method == "response"

    def _folded(self, access: Access) -> Cost:
        """Return the cost of a fold, which sends few rows but visits an entry for each."""
        if all(self._case.is_share(self._case.clauses[0][at]) for at in access.used):
            return self._costs.scan(self._slot[1], self._read, f", as the store folds {ENTRIES}")
        selection = selection_text(self._case, (access,) * len(self._case.clauses))
        return _unbounded(
            Growth.KEY, f"grows with {ENTRIES} of {self._slot[1].name}{selection}", self._read
        )

    def _has_only_flags(self) -> bool:
        """Return whether a range is selected by yes-or-no tests, and so is a share of the slot."""
        return any(
            all(self._case.is_share(clause[at]) for at in access.used)
            for access, clause in zip(self._route.accesses or (), self._case.clauses, strict=False)
        )

    def _ranges(self) -> Bound:
        ranges = ZERO
        for access, clause in zip(self._route.accesses or (), self._case.clauses, strict=False):
            lists = [clause[at] for at in access.equal if clause[at].op == q.IN]
            ranges += self._length(lists[0]) if lists else ONE
        return ranges or ONE

    def _length(self, comparison: q.Comparison[Term]) -> Bound:
        """Return a bound on the length of the List of an IN."""
        operand, variable = comparison.operand, self._costs.code.variable
        while isinstance(inner := operand.bound.get(variable(operand.body, operand.node)), Term):
            operand = inner
        if isinstance(operand.node, n.ListLit):
            return Bound.of(len(operand.node.items))
        for instance, stage in self._case.pipeline.stages:
            is_own = any(part is comparison for part in parts_of(stage.condition))
            if is_own and instance.body.root is operand.body.root:
                size = self._costs.calls[instance].amounts.of(operand.node).size
                # A join counts the slot's rows, and scans them if they are few.
                return size * Bound.of(JOIN_ROWS_PER_KEY) + ONE if stage.method == "join" else size
        return Bound.of(Symbol(f"len({text_of(operand.node)})", open=True))

    def _is_unique(self) -> bool:
        """Return whether each range has at most one row. `unique` allows many with `()`."""
        plans, types = self._costs.plans, self._costs.code.types
        keys = [self._plan.layout.key]
        cell, slot = self._slot
        is_enforced = can_enforce_unique(cell, is_replicated(plans.program, cell, slot))
        if is_enforced and unique_fields(plans.program, slot):
            keys += [index.columns for index in plans.declared(self._slot, UNIQUE)]
        for access, clause in zip(self._route.accesses or (), self._case.clauses, strict=False):
            fixed = set()
            for column, op, operand in (clause[at] for at in access.equal):
                value = types.of(operand.node).element if op == q.IN else types.of(operand.node)
                if not (value.absence or value.dynamic or value.kind == "Unit"):
                    fixed.add(column)
            if not any(map(fixed.issuperset, keys)):
                return False
        return bool(self._route.accesses) and not self._route.races and not self._plan.groups

    def _limit(self) -> tuple[Bound, Cost]:
        """Return the rows up to the end of the page. A negative count would mean all rows."""
        rows, assumed = ZERO, _FREE
        for instance, stage in self._case.pipeline.stages:
            method, args, amounts = stage.method, stage.args, self._costs.calls[instance].amounts
            if method in ("item", "slice") and isinstance(args[0], n.Int) and len(args) == 1:
                rows += Bound.of(max(args[0].value + 1, -args[0].value))
            elif method == "drop":
                rows += amounts.of(args[0]).most
            elif method == "slice" and amounts.may_be_omitted(args[-1]):
                return rows, self._costs.scan(self._slot[1], self._read)
            elif method in ("take", "slice"):
                rows += amounts.of(args[-1]).most
                for arg in (x for x in args if not amounts.of(x).is_natural):
                    if isinstance(arg, n.Int):
                        return rows, self._costs.scan(self._slot[1], self._read)
                    assumed += _unbounded(Growth.BOUNDED, f"if {text_of(arg)} >= 0", arg)
            elif stage.ends:
                rows += ONE
        return rows, assumed
