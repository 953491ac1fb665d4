"""Lowers the rules, foreign keys and invariants of a cell to `RuleSpec`s and their methods."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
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
    RulePart,
    RuleRead,
    RuleSpec,
)

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.foreign_keys import CASCADE, REFERENCES, SET_NULL
from ...frontend.declarations.row_rules import change_of
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.linking.slot_names import without_qualifiers
from ...frontend.program import sections
from ...frontend.source import Span
from ...frontend.syntax.printer import expr_text
from ...plan.isolated_cells import plans_for
from ...plan.pipelines import pipelines_of
from ...plan.references import further_columns
from ...resolve.data_flow.rule_reads import Read, RuleReads, rule_parts
from ...resolve.stored.meaning import condition_digest
from ...resolve.stored.shard_fields import shard_field
from ...resolve.stored.stored_names import stored_names
from ..analysis import type_inference as k
from ..lowering import ModuleContext, RoutineLowering
from ..naming.routines import Routine
from ..naming.variable_names import RULE_PARAMETERS
from ..python.code_writer import CodeWriter, Method
from ..python.literals import literal, tuple_of
from ..python.py_expr import RETURN, PyExpr
from ..python.unused_variables import mark_unused

_ROWS, _OLD, _PARTNERS = RULE_PARAMETERS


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
        effects = (x for part in rule_parts(self._program, routine.source) for x in part.effects)
        return None if any(one.effects & ~Effect.REPEATABLE for one in effects) else routine

    def _digest(self, routine: Routine) -> str:
        return condition_digest(self._program, routine.source)

    def _rules(self) -> Iterator[RuleSpec]:
        for rule in sections(self._cell, n.DataRule):
            if routine := self._routine(rule.value):
                # Queries rely on a shard field, also in a program that nobody has verified.
                field = shard_field(self._cell, rule)
                enforced = rule.enforced or field is not None
                conditions = rule_parts(self._program, routine.source)
                parts = tuple(self._part(routine, part, enforced) for part in conditions)
                kind = _kind_of(rule)
                spec = RuleSpec(kind, rule.name, self._digest(routine), parts, enforced)
                yield spec._replace(
                    cascades=CASCADE in rule.annotations,
                    sets_null=SET_NULL in rule.annotations,
                    shard_field=field.name if field else "",
                )

    def _invariants(self) -> Iterator[RuleSpec]:
        numbers = count(1)
        for memory in (one for one in sections(self._cell, n.Memory) if one.slots):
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
        for found in rule_parts(self._program, routine.source):
            is_whole = found.node is routine.body and not found.over
            part = self._part(routine, found, True, method if is_whole else "")
            used = [name for name in routine.params if n.Name(name) in walk(found.node)]
            if not used:
                yield part
                continue
            for table in tables:
                own = RuleRead(table, uses=()) if "_key" in used else RuleRead(table, "any")
                yield part._replace(reads=(own, *part.reads), slot=table, sized="_slot_len" in used)

    def _part(
        self, routine: Routine, found: RuleReads, enforced: bool, method: str = ""
    ) -> RulePart:
        reads = [self._read(routine, found, one) for one in found.reads]
        if found.other_uses:  # any key may then be a value of `_id` that matters
            reads += [RuleRead(one.table) for one in reads]
        if not any(one.via for one in reads) and not found.over:
            reads = list(dict.fromkeys(reads))
        part = RulePart(method or self._method(routine, found, found.node), (*reads,), found.over)
        is_total = n.Name("_slot_len") in walk(found.node) or any(
            one.rows != "key" and not one.link for one in found.reads
        )
        match found.node:
            case n.Binary("<" | "<=" | ">" | ">=" | "==" as op, left, right):
                if enforced and is_total and not found.over:
                    return part._replace(sides=self._method(routine, found, left, right), op=op)
        return part

    def _read(self, routine: Routine, part: RuleReads, read: Read) -> RuleRead:
        uses = None if read.uses is None else tuple(sorted(read.uses))
        table = self._stored.of(read.cell, read.member)
        found = RuleRead(table, read.rows, read.field or "", uses=uses, needs_row=read.needs_row)
        found = found._replace(skips_null=read.skips_null)
        if read.quantifier is not None:
            method = self._method(routine, part, part.node, partners=read)
            found = found._replace(pair_method=method, items=read.items)
        plans = plans_for(self._program, self._cell)
        index = plans.referring.get(read)
        if index is None or read.parent is None or read.link is None:
            return found
        is_tuple = read.field is None and isinstance(read.member, n.Slot) and tuple_key(read.member)
        components = tuple(read.link) if is_tuple else ()
        if further := tuple(further_columns(plans.code, read)):
            components = tuple(range(1 + len(further)))
        return found._replace(
            rows="key" if read.field is None else "field",
            parent=part.reads.index(read.parent),
            via=str(index),
            components=components,
            further_fields=further,
            defaults=tuple(key for origin in read.link.values() for key in origin.defaults),
        )

    def _method(
        self, routine: Routine, part: RuleReads, *results: n.Node, partners: Read | None = None
    ) -> str:
        """Add a method that returns some nodes of a part, and return its name.

        The method takes the result of the read `partners` as a parameter.
        """
        planned, stages = pipelines_of(self._program).of(routine.source), {*map(id, part.stages)}
        if partners:
            stages |= {id(partners.node), id(partners.quantifier)}
        instance = replace(  # the stages get a List instead of a query
            planned,
            deferred={at: one for at, one in planned.deferred.items() if at not in stages},
            runs={at: one for at, one in planned.runs.items() if at not in stages},
        )
        out = CodeWriter(part.node.span)
        lowering = RoutineLowering(self._module, routine, out, instance)
        params = ["_id: str"] if routine.source.kind == "rule" else self._params
        if part.over:
            params = [f"{_ROWS}: list[Value]"]
            lowering.substitutes[id(part.stages[0])] = PyExpr(
                _ROWS, k.LIST, constant=True, pure=True
            )
        if part.over == n.CHANGES:
            params = [*params, f"{_OLD}: Value"]
            lowering.substitutes[id(change_of(part.node).old)] = PyExpr(
                _OLD, constant=True, pure=True
            )
        if partners:
            params = [*params, f"{_PARTNERS}: list[Value]"]
            lowering.substitutes[id(partners.node)] = PyExpr(
                _PARTNERS, k.LIST, constant=True, pure=True
            )
        lowering.begin()
        if results[1:]:
            out.add(f"return {', '.join(one.text for one in lowering.operands(results))}")
        else:
            lowering.deliver_expr(results[0], RETURN)
        mark_unused(out.lines, routine)
        name = f"_rule_{len(self.methods) + 1}"
        self.methods.append((part.node.span, Method(name, params, out.lines, routine.is_async)))
        return name


def spec_text(module: ModuleContext, value: Any) -> str:
    """Return a declaration as Python, without the fields that have their defaults."""
    text = partial(spec_text, module)
    if not isinstance(value, RuleSpec | RulePart | RuleRead | PolicySpec):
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
