"""Lowers the rules, foreign keys and invariants of a cell to `RuleSpec`s and their methods."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import count
from typing import Any

from somart.core.model.policy_spec import PolicySpec
from somart.core.model.rule_spec import (
    FIXED_TENANT,
    FOREIGN_KEY,
    INVARIANT,
    RULE,
    TENANT_REFERENCE,
    PeriodSpec,
    RulePart,
    RuleRead,
    RuleSpec,
)

from ...analyses.rule_checks import is_checked, is_checked_by_change
from ...analyses.rule_periods import periods_of
from ...compiled_program import Purpose
from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.foreign_keys import CASCADE, REFERENCES, SET_NULL
from ...frontend.declarations.row_rules import change_of
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.linking.slot_names import without_qualifiers
from ...frontend.program import sections
from ...frontend.source import Span
from ...frontend.syntax.printer import expr_text
from ...plan.isolated_cells import plans_for
from ...plan.pipelines import Instance, pipelines_of
from ...plan.references import further_columns, period_columns
from ...resolve.data_flow.rule_aggregates import (
    Balances,
    RequiredTest,
    balances,
    required_tests,
    shared_aggregates,
)
from ...resolve.data_flow.rule_reads import Read, RuleReads, rule_parts
from ...resolve.stored.meaning import condition_digest
from ...resolve.stored.shard_fields import shard_field
from ...resolve.stored.stored_names import stored_names
from ..analysis import kinds as k
from ..lowering import ModuleContext
from ..lowering.rule_conditions import PROBE, Aggregates, ConditionLowering
from ..naming.routines import Routine
from ..naming.variable_names import RULE_PARAMETERS
from ..python.code_writer import CodeWriter, Method
from ..python.literals import literal, tuple_of
from ..python.py_expr import RETURN, PyExpr
from ..python.unused_variables import mark_unused

_ROWS, _OLD, _PARTNERS, _ = RULE_PARAMETERS
_NUMBERS = ("Int", "Float", "Decimal", "Any")


class RuleLowering:
    """The `specs` and `methods` of one cell. `params` are those of an invariant's method."""

    def __init__(self, module: ModuleContext, cell: n.Cell, params: Sequence[str]) -> None:
        self._module, self._program, self._params = module, module.routines.program, params
        self._cell, self._stored = cell, stored_names(self._program)
        self.methods: list[tuple[Span, Method]] = []
        self.specs = [spec_text(module, spec) for spec in (*self._invariants(), *self._rules())]

    def _routine(self, root: n.Node) -> Routine | None:
        """Return the routine of a condition, unless evaluating it once more would have effects."""
        routine = self._module.routines.of(root)
        effects = (*part.effects for part in rule_parts(self._program, routine.source))
        return (
            None
            if any(operation.effects & ~Effect.REPEATABLE for operation in effects)
            else routine
        )

    def _digest(self, routine: Routine) -> str:
        return condition_digest(self._program, routine.source)

    def _rules(self) -> Iterator[RuleSpec]:
        for rule in sections(self._cell, n.DataRule):
            if routine := self._routine(rule.value):
                # Queries rely on a shard field, also in a program that nobody has verified.
                field = shard_field(self._cell, rule)
                checked = is_checked(self._program, rule) or field is not None
                conditions = rule_parts(self._program, routine.source)
                parts = tuple(self._part(routine, part) for part in conditions)
                kind = _kind_of(rule)
                spec = RuleSpec(kind, rule.name, self._digest(routine), parts, rule.enforced)
                yield spec._replace(
                    checked=checked,
                    cascades=CASCADE in rule.annotations,
                    sets_null=SET_NULL in rule.annotations,
                    shard_field=field.name if field else "",
                )

    def _invariants(self) -> Iterator[RuleSpec]:
        numbers = count(1)
        for memory in (section for section in sections(self._cell, n.Memory) if section.slots):
            tables = tuple(self._stored.of(self._cell, slot) for slot in memory.slots)
            for expr, number in zip(memory.invariants, numbers, strict=False):
                if routine := self._routine(expr):
                    parts = tuple(self._invariant_parts(routine, f"_invariant_{number}", tables))
                    title = without_qualifiers(expr_text(expr), expr)
                    spec = RuleSpec(INVARIANT, title, self._digest(routine), parts)
                    yield spec._replace(slots=tables)

    def _invariant_parts(
        self, routine: Routine, method: str, tables: Sequence[str]
    ) -> Iterator[RulePart]:
        for condition in rule_parts(self._program, routine.source):
            is_whole = condition.node is routine.body and not condition.over
            part = self._part(routine, condition, method if is_whole else "")
            used = [name for name in routine.params if n.Name(name) in walk(condition.node)]
            if not used:
                yield part
                continue
            for table in tables:
                own = RuleRead(table, uses=()) if "_key" in used else RuleRead(table, "any")
                yield part._replace(reads=(own, *part.reads), slot=table, sized="_slot_len" in used)

    def _part(self, routine: Routine, part: RuleReads, method: str = "") -> RulePart:
        if self._module.purpose is Purpose.SCHEMA:
            tables = (self._stored.of(read.cell, read.member) for read in part.reads)
            return RulePart(method, tuple(map(RuleRead, tables)))
        reads = [self._read(routine, part, read) for read in part.reads]
        if part.other_uses:  # any key may then be a value of `_id` that matters
            reads += [RuleRead(read.table) for read in reads]
        sums = None
        if routine.source.kind == "rule" and not part.other_uses:
            sums = balances(self._program, routine.source, part)
        if sums:
            for total in sums.sums:
                at = part.reads.index(total.read)
                reads[at] = reads[at]._replace(summed=total.read.operation)
        if not (part.over or sums or any(read.via for read in reads)):
            reads = list(dict.fromkeys(reads))
        return RulePart(
            method or self._method(routine, part),
            tuple(reads),
            part.over,
            measure=self._measure(routine, part),
            change=self._change(routine, part, sums) if sums else "",
            shares_aggregates=bool(self._aggregates(routine, part)),
            periods=self._periods(routine, part),
        )

    def _periods(self, routine: Routine, part: RuleReads) -> PeriodSpec | None:
        periods = periods_of(self._program, routine.source, part)
        plans = plans_for(self._program, self._cell)
        indexes = periods and plans.periods.get(periods.partners)
        if not (periods and indexes):
            return None
        exempts = ""
        if periods.has_filter:
            exempts = self._method(routine, part, periods.partners, assumed=periods.pair_tests)
        _, (by_start, *_) = period_columns(plans.code, routine.source, periods)
        return PeriodSpec(
            str(indexes[0]),
            len(by_start) - 1,
            periods.end,
            periods.includes_end,
            periods.is_open_ended,
            by_identity=str(indexes[1]) if indexes[1:] else "",
            exempts=exempts,
        )

    def _read(self, routine: Routine, part: RuleReads, read: Read) -> RuleRead:
        uses = None if read.uses is None else tuple(sorted(read.uses))
        table = self._stored.of(read.cell, read.member)
        spec = RuleRead(table, read.rows, read.field or "", uses=uses, needs_row=read.needs_row)
        spec = spec._replace(skips_null=read.skips_null, key_part=read.key_part)
        if part.over and read.rows == "key":
            guards = {*(uses or ())} - read.required_uses - {""}
            spec = spec._replace(guards=tuple(sorted(guards)))
        if read.quantifier is not None:
            method = self._method(routine, part, partners=read)
            measure = self._measure(routine, part, partners=read)
            spec = spec._replace(pair_method=method, pair_measure=measure, items=read.items)
        plans = plans_for(self._program, self._cell)
        index = plans.referring.get(read)
        if index is None or read.parent is None or read.link is None:
            return spec
        is_tuple = read.field is None and isinstance(read.member, n.Slot) and tuple_key(read.member)
        components = tuple(read.link) if is_tuple else ()
        if further := tuple(further_columns(plans.code, read)):
            components = tuple(range(1 + len(further)))
        return spec._replace(
            rows="key" if read.field is None else "field",
            parent=part.reads.index(read.parent),
            via=str(index),
            components=components,
            further_fields=further,
            defaults=tuple(*origin.defaults for origin in read.link.values()),
        )

    def _aggregates(self, routine: Routine, part: RuleReads) -> Aggregates:
        """Return the aggregates that a check computes only once for each of their inputs."""
        source = routine.source
        if source.kind != "rule" or is_checked_by_change(self._program, source, part):
            return {}
        deferred = pipelines_of(self._program).of(source).deferred
        aggregates = shared_aggregates(self._program, source, part)
        return {at: inputs for at, inputs in aggregates.items() if at not in deferred}

    def _measure(self, routine: Routine, part: RuleReads, partners: Read | None = None) -> str:
        """Add a method that tells a probe by how much a part is false, if it compares anything."""
        tests = required_tests(self._program, routine.source, part)
        if routine.source.kind != "rule":  # of an invariant, only a total has a tolerance
            is_total = n.Name("_slot_len") in walk(part.node) or any(
                read.rows != "key" and not read.link for read in part.reads
            )
            tests = [test for test in tests if is_total and test.node is part.node]
        has_amounts = any(self._may_compare_amounts(part, test) for test in tests)
        # Otherwise one false comparison would excuse a write to another row that breaks the next.
        has_several = len(tests) > 1 and len(part.reads) > 1
        return self._method(routine, part, partners, tests) if has_amounts or has_several else ""

    def _may_compare_amounts(self, part: RuleReads, test: RequiredTest) -> bool:
        """Return whether both sides may be numbers, and neither is the row's key or its part."""
        if test.op == "!=" or not isinstance(test.node, n.Binary):
            return False
        sides, types = (test.node.left, test.node.right), self._module.kinds.types
        if part.over == "keys" and test.op == "==":
            owners = (side.target if isinstance(side, n.Method) else side for side in sides)
            if n.Name(part.lambdas[0].param) in owners:
                return False
        return all(types.of(side).kind in _NUMBERS for side in sides)

    def _change(self, routine: Routine, part: RuleReads, sums: Balances) -> str:
        """Add a method that evaluates a part with only the written rows in its sums."""
        helpers = {id(body.root): body for body in sums.helpers.values()}
        names = {at: f"_rule_{len(self.methods) + x}" for x, at in enumerate(helpers, 1)}
        for body in helpers.values():
            helper, out = self._module.routines.of(body.root), CodeWriter(body.root.span)
            lowering = ConditionLowering(self._module, helper, out, Instance(body))
            lowering.use_written_rows(part, sums, names)
            self._lower_helper(lowering)
        out = CodeWriter(part.node.span)
        lowering = ConditionLowering(self._module, routine, out, Instance(routine.source))
        lowering.use_written_rows(part, sums, names)
        lowering.probe(dict(enumerate(sums.equalities)), {})
        return self._lower(lowering, part, f"{PROBE}: Value")

    def _method(
        self,
        routine: Routine,
        part: RuleReads,
        partners: Read | None = None,
        tests: Sequence[RequiredTest] = (),
        assumed: Mapping[int, bool] = frozendict(),
    ) -> str:
        """Add a method that evaluates a part, and return its name.

        It takes the result of the read `partners` as a parameter, and a probe for the `tests`.
        The nodes with the ids in `assumed` are replaced by constants.
        """
        planned, stages = pipelines_of(self._program).of(routine.source), {*map(id, part.stages)}
        if partners and partners.quantifier:
            stages |= {
                id(partners.node),
                id(partners.quantifier),
                *map(id, children(partners.quantifier)),
            }
        instance = replace(  # the stages get a List instead of a query
            planned,
            deferred={at: plan for at, plan in planned.deferred.items() if at not in stages},
            runs={at: plan for at, plan in planned.runs.items() if at not in stages},
        )
        lowering = ConditionLowering(self._module, routine, CodeWriter(part.node.span), instance)
        lowering.aggregates = self._aggregates(routine, part)
        for node, truth in assumed.items():
            lowering.substitutes[node] = _parameter(str(truth), k.BOOL)
        params = []
        if partners:
            lowering.substitutes[id(partners.node)] = _parameter(_PARTNERS, k.LIST)
            params.append(f"{_PARTNERS}: list[Value]")
        if tests:
            self._probe(lowering, part, dict(enumerate(tests)))
            params.append(f"{PROBE}: Value")
        return self._lower(lowering, part, *params)

    def _probe(
        self,
        lowering: ConditionLowering,
        part: RuleReads,
        tests: Mapping[int, RequiredTest],
        depth: int = 0,
    ) -> None:
        """Have the numbered `tests`, whose first `depth` calls lead to this code, report.

        Each call gets its own copy of its helper, so that two calls report under other numbers.
        """
        own = {number: test for number, test in tests.items() if len(test.calls) == depth}
        by_call: dict[int, dict[int, RequiredTest]] = {}
        for number, test in tests.items():
            if number not in own:
                by_call.setdefault(id(test.calls[depth][0]), {})[number] = test
        copies = {}
        for call, inner_tests in by_call.items():
            _, body = next(iter(inner_tests.values())).calls[depth]
            helper, out = self._module.routines.of(body.root), CodeWriter(body.root.span)
            # A query would keep its comparisons from the probe. A whole slot is read in any case.
            is_scan = not part.over and any(read.rows == "any" for read in part.reads)
            instance = Instance(body) if is_scan else pipelines_of(self._program).of(body)
            copy = ConditionLowering(self._module, helper, out, instance)
            copy.cell = self._cell
            self._probe(copy, part, inner_tests, depth + 1)
            copies[call] = helper, self._lower_helper(copy)
        lowering.probe(own, copies)

    def _lower_helper(self, lowering: ConditionLowering) -> str:
        """Add a copy of a helper that takes the probe, and return its name."""
        block = lowering.routine.source.block
        lowering.begin()
        lowering.convert_parameters()
        lowering.block(block.statements, RETURN)
        params = self._module.parameters.of(lowering.routine, self._module.use)
        return self._add(lowering, [f"{PROBE}: Value", *params], block.span)

    def _lower(self, lowering: ConditionLowering, part: RuleReads, *more_params: str) -> str:
        params = ["_id: str"] if lowering.routine.source.kind == "rule" else [*self._params]
        if part.over:
            params = [f"{_ROWS}: list[Value]"]
            lowering.substitutes[id(part.stages[0])] = _parameter(_ROWS, k.LIST)
        if part.over == n.CHANGES:
            params.append(f"{_OLD}: Value")
            lowering.substitutes[id(change_of(part.node).old)] = _parameter(_OLD, k.ANY)
        lowering.begin()
        lowering.deliver_expr(part.node, RETURN)
        return self._add(lowering, [*params, *more_params], part.node.span)

    def _add(self, lowering: ConditionLowering, params: list[str], span: Span) -> str:
        routine, lines = lowering.routine, lowering.out.lines
        mark_unused(lines, routine)
        name = f"_rule_{len(self.methods) + 1}"
        self.methods.append((span, Method(name, params, lines, routine.is_async)))
        return name


def _parameter(name: str, kind: str) -> PyExpr:
    return PyExpr(name, kind, constant=True, pure=True)


def spec_text(module: ModuleContext, value: Any) -> str:
    """Return a declaration as Python, without the fields that have their defaults."""
    text = partial(spec_text, module)
    if not isinstance(value, RuleSpec | RulePart | RuleRead | PeriodSpec | PolicySpec):
        return tuple_of([*map(text, value)]) if type(value) is tuple else literal(value)
    defaults = value._field_defaults
    args = (
        f"{name}={text(field)}" if name in defaults else text(field)
        for name, field in value._asdict().items()
        if name not in defaults or field != defaults[name]
    )
    return f"{module.use(type(value).__name__)}({', '.join(args)})"


def _kind_of(rule: n.DataRule) -> str:
    if rule.of_tenant:
        return FIXED_TENANT if rule.of_changes else TENANT_REFERENCE
    return FOREIGN_KEY if REFERENCES in rule.annotations else RULE
