"""Adds the reads of slots and state machines to a read plan, with those of their policies."""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial, reduce

from somart.core.base.limits import QUERY_PROBE_KEYS
from somart.core.model import query as q
from somart.core.model import read_plan as r

from ..frontend import nodes as n
from ..frontend.program import sections
from ..resolve.access.policies import restricting, slot_of_ids, slots_at
from ..resolve.annotations.scale_settings import is_shared_slot
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.code.bodies import Body
from ..resolve.code.effects import Operation
from ..resolve.code.name_resolution import FoundSlot
from ..resolve.stored.stored_names import stored_names
from .code import Code
from .key_fields import key_field
from .policy_filters import PolicyFilter
from .read_lists import Collections
from .read_terms import Choice, Items, PendingQuery, Record, Symbol, TermBuilder, Unplannable
from .stages import Stage, Steps

_PLAIN_FIELD = re.compile(r"\.(\w+):\w+")
_SINGLE = ("find", "first", "last", "any", "all", "matching", "extreme_by")


class SlotReads:
    """The reads of one plan. `as_system` traces a policy's condition.

    `is_restricted` says whether the code being traced runs with the rights of the caller.
    """

    def __init__(
        self, code: Code, build: TermBuilder, as_system: Callable[[Body, list[Symbol]], Symbol]
    ) -> None:
        self._program, self._build, self._as_system = code.program, build, as_system
        self._resolution, self._collections = code.resolution, Collections(build)
        self._code = code
        self._listed: set[tuple[tuple[str, str], int]] = set()
        """The keys of queries, by slot. The policies of their rows have been traced."""
        self.is_restricted = True
        self.caller = build.add(r.CALLER)

    def _name(self, slot: FoundSlot) -> tuple[str, str]:
        return stored_names(self._program).path(slot[0]), slot[1].name

    def _hides_rows(self, slot: FoundSlot) -> int:
        if self.is_restricted and restricting(self._program, slot[1]):
            return self._build.negated(self._build.is_unit(self.caller))
        return self._build.false

    def _tests_values(self, slot: FoundSlot) -> bool:
        """Return whether a read policy uses more of a row than its key."""
        bodies = (policy.body for policy in restricting(self._program, slot[1]))
        return any(self._resolution.scopes(body).function.variables[2].reads for body in bodies)

    def row(
        self, slot: FoundSlot, key: Symbol, op: str = r.ROW, fixed: Mapping[str, int] | None = None
    ) -> Symbol:
        """Return a row or, for `HAS`, whether it exists. See `_test` for `fixed`."""
        build = self._build
        if isinstance(key, Choice):
            return build.each_branch(key, partial(self.row, slot, op=op))
        result = row = build.read(op, self._name(slot), build.operand(key))
        if (hides := self._hides_rows(slot)) != build.false and self._tests_values(slot):
            row = build.read(r.ROW, self._name(slot), build.term(key))
        if slot_annotations(self._program, slot[1]).encrypted:
            row = build.add(r.UNKNOWN, f"a row of the encrypted slot '{slot[1].name}'")
        elif not is_shared_slot(self._program, *slot):
            result = row = build.add(r.UNKNOWN, f"a row of the local slot '{slot[1].name}'")
        if hides != build.false and (self._name(slot), build.term(key)) not in self._listed:
            build.under((hides,), partial(self._test, slot, key, row, fixed or {}))
        return row if op == r.ROW else result

    def _test(self, slot: FoundSlot, key: Symbol, row: int, fixed: Mapping[str, int]) -> Symbol:
        """Trace the read policies of a row, whose query has `fixed` some fields or gave `()`.

        What a policy reads for those fields is then fetched once, and not for each row.
        """
        build = self._build
        are_fixed = build.all_of(*(build.negated(build.is_unit(x)) for x in fixed.values()))
        cases: dict[tuple[int, ...], Symbol] = {(are_fixed,): Record(fixed, (row,))}
        cases[(build.negated(are_fixed),)] = row
        rows_by_tests = cases if fixed else {(): row}
        for tests, tested in rows_by_tests.items():
            for policy in restricting(self._program, slot[1]):
                build.under(
                    tests, partial(self._as_system, policy.body, [self.caller, key, tested])
                )
        return row

    def state(self, operation: Operation, args: Sequence[Symbol]) -> Symbol:
        """Return the state of an entity."""
        build, cell = self._build, self._resolution.machine_cell(operation.body.cell)
        if cell is None or not args:
            return build.unknown(operation.node)
        for slot in slots_at(self._program, operation):
            if self._hides_rows((cell, slot)) != build.false:
                self.row((cell, slot), args[0])
        for declared in sections(cell, n.Machine):  # a state ends when its row expires
            rows = slot_of_ids(cell, declared)
            if rows and slot_annotations(self._program, rows).expires:
                self.row((cell, rows), args[0], r.HAS)
        machine = build.terms[build.term(args[1])].detail if args[1:] else ""
        name = stored_names(self._program).path(cell), machine
        state = build.read(r.STATE, name, build.operand(args[0]))
        return state if operation.name == "get_status" else build.unknown(operation.node)

    def size(self, slot: FoundSlot) -> None:
        """Note a read of the number of a slot's rows."""
        if self._hides_rows(slot) != self._build.false:
            raise Unplannable(f"it counts '{slot[1].name}' by testing each row")
        self._build.read(r.SIZE, self._name(slot))

    def extended(
        self, rows: Symbol, stage: Stage, args: tuple[Symbol, ...], condition: int, steps: Steps
    ) -> Symbol:
        """Return a query with another stage, or the result of that stage for a List."""
        if isinstance(rows, Choice):
            extend = partial(self.extended, stage=stage, args=args, condition=condition)
            return self._build.each_branch(rows, partial(extend, steps=steps))
        if not isinstance(rows, PendingQuery):
            return self._collections.call(stage.node, stage.method, (rows, *args))
        for step in steps:
            rows = rows._replace(steps=q.with_step(rows.steps, step, lambda one: one.name))
            if stage.before_maps:
                rows = rows._replace(steps=_before_maps(rows.steps))
            if step.name == "filter" and (
                stage.before_maps or not rows.steps[q.head_length(rows.steps) :]
            ):
                rows = rows._replace(condition=self._build.all_of(rows.condition, condition))
        return rows._replace(stages=(*rows.stages, (stage, args)))

    def run(self, query: Symbol, is_scan: bool = False) -> Symbol:
        """Return the result of a query."""
        if not isinstance(query, PendingQuery):
            return query
        build, (slot, part, _) = self._build, query.source
        if slot_annotations(self._program, slot[1]).encrypted and query.steps:
            raise Unplannable(f"it queries the encrypted slot '{slot[1].name}'")
        hides, (skipped, needed) = self._hides_rows(slot), self._window(query)
        steps = None if is_scan else query.steps
        detail = r.QueryRead(*self._name(slot), part, steps, _is_narrowed(query))
        alternatives = q.merged_alternatives(policy.alternatives for policy in query.policies)
        detail = detail._replace(alternatives=alternatives)
        for stage, args in query.stages:
            if stage.ranking and build.is_given(args[-1]):
                detail = detail._replace(
                    ranked_by=(stage.ranking.measure, stage.ranking.descending)
                )
                needed = build.term(args[-1])
        readable = query.readable(query.condition)
        read = partial(build.read, r.QUERY, detail, query.condition, readable, hides, needed)
        # A page with a position is read step by step. This test gives it a statement of its own,
        # which lists no skipped rows, and whose misses do not count against the first page.
        positions = (args[1] for stage, args in query.stages if stage.method == "drop" and args[1:])
        keys = build.term(build.under(tuple(map(build.is_unit, positions)), read))
        key = build.add(r.ITEM, None, keys)
        is_sliced = part == "values" and _is_slice(query.steps)
        tests = (build.add(r.AFTER, r.SLICED, key, skipped),) if is_sliced else ()
        has_rows = part != "keys" or hides != build.false
        row = build.under(tests, partial(self._listed_row, query, key)) if has_rows else key
        result: Symbol = Items(key if part == "keys" else row, (key,))
        for stage, args in query.stages:
            result = self._collections.call(stage.node, stage.method, (result, *args))
        if isinstance(result, Items) and skipped != build.constant(0):
            return result._replace(tests=(*result.tests, build.add(r.AFTER, None, key, skipped)))
        return result

    def fixed_values(self, policies: Sequence[PolicyFilter], condition: int) -> dict[str, int]:
        """Return the value that a condition gives to each column of the policies' readings."""
        build = self._build
        columns = (x for policy in policies for reading in policy.readings for x in reading.columns)
        values = {column: build.fixed_value(condition, column) for column in columns}
        for key in (*policy.parents for policy in policies):
            reference = build.fixed_value(condition, key.column)
            if values[key.tenant] == build.unit != reference:
                is_given = build.negated(build.is_unit(reference))
                read = partial(build.read, r.ROW, self._name(key.parent), reference)
                parent = build.under((is_given,), read)
                values[key.tenant] = build.term(reduce(build.field, key.fields, parent))
        return values

    def _listed_row(self, query: PendingQuery, key: int) -> Symbol:
        """Return the row of each key of a query."""
        build, slot = self._build, query.source.slot
        values = self.fixed_values(query.policies, query.condition)
        names = {x: field[1] for x in values if (field := _PLAIN_FIELD.fullmatch(x))}
        fixed = {names[x]: values[x] for x in names if values[x] != build.unit}
        needs_values = query.source.part != "keys" or self._tests_values(slot)
        row = self.row(slot, key, r.ROW if needs_values else r.HAS, fixed)
        if self.is_restricted:
            self._listed.add((self._name(slot), key))
        if needs_values and isinstance(row, int) and (name := key_field(self._code, slot)):
            build.known_fields[row, name] = key
        return row

    def _window(self, query: PendingQuery) -> tuple[int, int]:
        """Return how many items a query skips, and how many it needs with those, or `()`."""
        build = self._build
        zero = skipped = build.constant(0)

        def beyond(count: Symbol) -> int:
            return build.term(count) if skipped == zero else build.add(r.CALL, "+", skipped, count)

        for stage, args in query.stages:
            method = stage.method
            if method in _SINGLE or stage.options.get("stops"):
                return skipped, beyond(build.constant(1 if method in _SINGLE else QUERY_PROBE_KEYS))
            if method not in ("drop", "take", "slice", "item"):
                continue
            if method == "drop":
                args = args[:1]
            if not build.is_given(*args):
                break
            if method == "take":
                return skipped, beyond(args[0])
            if stage.steps[0][0].name == "reverse":
                return zero, build.add(r.CALL, "-", zero, args[0])
            if method == "item" or args[1:]:
                end = args[1] if args[1:] else build.add(r.CALL, "+", args[0], build.constant(1))
                return beyond(args[0]), beyond(end)
            skipped = beyond(args[0])
        return zero, build.unit


def _is_narrowed(query: PendingQuery) -> bool:
    """Return whether a query would read far fewer rows without a statement."""
    stages = [stage for stage, _ in query.stages]
    is_count = bool(query.steps) and query.steps[-1].name == "count"
    joins = (*stage.joins for stage in stages)
    has_cheap_join = any(join.intersects or (is_count and join.is_exact) for join in joins)
    return has_cheap_join or any(stage.substrings for stage in stages)


def _is_slice(steps: Steps) -> bool:
    """Return whether a query does nothing with the rows of its ranges but to take a later page."""
    return [step.name for step in steps[q.head_length(steps) :]] == ["drop", "take"]


def _before_maps(steps: Steps) -> Steps:
    start, middle, end = q.late_selection(steps)
    return steps[:start] + steps[middle:end] + steps[start:middle] + steps[end:]
