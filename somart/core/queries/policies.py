"""Narrows a query to the ranges that the read policies of its slot admit (design/storage.md).

The policies still test every row that is read. But if the ranges have only readable rows, the store
may count them and add them up.
"""

from collections.abc import Callable, Mapping, Sequence
from types import FunctionType
from typing import NamedTuple

from ..context.call_context import fields_of
from ..errors import FAILURES, as_soma_error
from ..model import query as q
from ..model.index_spec import partial_row
from ..ops import truthy
from ..policies.predicate import FAULTS
from ..policies.rights import CHECKER, call_as, current_caller
from ..storage.interface import ALL
from ..txn.owner import RowGuard
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, drive
from ..validation.request_type import request_value
from ..values.value_types import Value, Variant
from .conditions import UNUSABLE, can_compare, usable

_NEVER_EQUAL: dict[str, tuple[type, ...]] = {
    "String": (int, float, bool, list, dict),
    "Int": (str, bool, list, dict),
    "Bool": (str, int, float, list, dict),
}
"""For the type of a column, the types of the claims that equal none of its values."""
_TYPES = {"String": str, "Int": int, "Bool": bool, "Variant": Variant}
"""For the type of a column, that of the operands which are identical to the values they equal."""


class Exact(NamedTuple):
    """A condition that holds only for the rows that a policy admits, unless an operand fails."""

    condition: q.Condition[Value]


PolicyCondition = q.Condition[Value] | Exact


class Reading(NamedTuple):
    """A policy's condition for a caller, and for a key and a row with just some `columns`."""

    columns: q.Columns
    condition: Callable[[Value, Value, Value], PolicyCondition]


class ParentTenant(NamedTuple):
    """A foreign key in `column`, which keeps the `tenant` column equal to `fields` of a parent."""

    column: str
    tenant: str
    parent: Value
    fields: tuple[str, ...]


class PolicyFilter(NamedTuple):
    """A read policy: its `condition` for a caller, and better `readings`, best first.

    A reading may get the tenant from one of the `parents`, if a query fixes that foreign key.
    """

    condition: Callable[[Value], PolicyCondition]
    readings: Sequence[Reading] = ()
    is_public: bool = False
    alternatives: q.Alternatives = q.Alternatives()
    parents: Sequence[ParentTenant] = ()


class Readable(NamedTuple):
    """Clauses that hold for each row that a caller may read, and if it `is_exact` for no other."""

    clauses: q.Clauses
    is_exact: bool = False
    alternatives: q.Alternatives = q.Alternatives()

    def beside(self, own: q.Clauses) -> q.Clauses:
        """Return those of the clauses' parts that select ranges together with a query's `own`."""
        return self.alternatives.beside(own, self.clauses, _is_unit)


def _is_unit(operand: Value) -> bool:
    return operand is None


def with_indexed_alternatives(filters: Sequence[PolicyFilter]) -> list[PolicyFilter]:
    """Return the filters for a query that has an index for each alternative of a policy."""
    return [policy._replace(alternatives=q.Alternatives()) for policy in filters]


def current_snapshot() -> Value:
    """Return the snapshot from which straight-line code reads, or None if none is running."""
    return CURRENT.get().snapshot


def readable_rows(
    slot: Slot, filters: Sequence[PolicyFilter], equalities: Mapping[str, Value]
) -> Readable:
    """Return which rows with these `equalities` the caller may read. Raises `NotFetched`."""
    if slot.policy is None or not slot.policy.hides_rows() or slot.policy.needs_every_row():
        return Readable(q.ALWAYS)
    if (of_job := slot.policy.rows_of_job()) is not None:
        return Readable(of_job, of_job is not q.ALWAYS and not slot.policy.tracks_rows())
    transaction, caller = CURRENT.get(), current_caller()
    evaluation = _Evaluation()
    clauses = q.NEVER
    if caller.user is not None or all(policy.is_public for policy in filters):
        request = request_value("", fields_of(caller))
        equalities = _with_tenant(slot, filters, equalities)
        evaluation.is_exact = not slot.policy.may_leave_page(equalities)
        conditions = [_condition(policy, request, equalities) for policy in filters]
        no_wait, transaction.no_wait = transaction.no_wait, True
        try:
            clauses = call_as(CHECKER, transaction.cause, evaluation.of_policies, conditions)
        finally:
            transaction.no_wait = no_wait
    if not clauses and not slot.queries.layout.sharded and _may_be_logged(slot.policy, evaluation):
        # The policies test one row all the same, so that the log can say why they admit none.
        slot.translated(transaction.scan(slot.table, ALL._replace(limit=1)), slot.table)
    # The audience of an event depends on the rows that its handler has read.
    is_exact = evaluation.is_exact and not slot.policy.tracks_rows()
    if len(filters) == 1:
        return Readable(clauses, is_exact, filters[0].alternatives)
    return Readable(clauses, is_exact, q.merged_alternatives(x.alternatives for x in filters))


def _may_be_logged(policy: RowGuard, evaluation: _Evaluation) -> bool:
    """Return whether the log would tell of a hidden row. A statement fetches none in vain."""
    return evaluation.has_failed or policy.logs_hidden_rows() or not CURRENT.get().is_fetched


def _with_tenant(
    slot: Slot, filters: Sequence[PolicyFilter], equalities: Mapping[str, Value]
) -> Mapping[str, Value]:
    """Return the `equalities` of a query, with the tenant that a foreign key implies."""
    for key in (*policy.parents for policy in filters):
        if equalities.get(key.tenant) is None and key.column in equalities:
            tenant = _tenant_of_parent(slot, key, equalities[key.column])
            equalities = {**equalities, key.tenant: tenant}
    return equalities


def _condition(
    policy: PolicyFilter, request: Value, equalities: Mapping[str, Value]
) -> PolicyCondition:
    """Return the best condition of a policy for which the query fixes the columns."""
    for reading in policy.readings:
        values = {column: equalities.get(column) for column in reading.columns}
        if all(type(x) is _TYPES[column.rpartition(":")[2]] for column, x in values.items()):
            return reading.condition(request, *partial_row(values))
    return policy.condition(request)


def _tenant_of_parent(slot: Slot, key: ParentTenant, reference: Value) -> Value:
    """Return the tenant of all rows with a reference, or None if that is unknown."""
    parent = key.parent if isinstance(key.parent, Slot) else key.parent.local
    is_key = type(reference) is _TYPES[key.column.rpartition(":")[2]]
    if parent.policy is None or not is_key or not slot.agrees_with(parent.table):
        return None
    stored_key = parent.policy.key_of(reference)
    row = None if stored_key is None else parent.policy.stored(parent.table, stored_key)
    value = row and row.value
    for name in key.fields:
        value = value.get(name) if type(value) is dict else None
    return value


class _Evaluation:
    """Evaluates conditions in which, unlike in a filter, an error counts as false.

    A failure makes the whole policy false for the rows that reach it, so the clauses may then
    include hidden rows. So may those for an operand that the policy could fail to compare.
    """

    def __init__(self) -> None:
        self.is_exact = True
        self.has_failed = False

    def of_policies(self, conditions: Sequence[PolicyCondition]) -> q.Clauses:
        """Return the clauses for which the conditions of all policies hold."""
        clauses = q.ALWAYS
        for condition in conditions:
            match condition:
                case Exact(inner):
                    clauses = q.both(clauses, self._clauses(inner))
                case _:
                    self.is_exact = False
                    clauses = q.both(clauses, self._clauses(condition))
        return clauses

    def _clauses(self, condition: q.Condition[Value]) -> q.Clauses:
        match condition:
            case q.Junction(connective, parts):
                return q.combined(connective, map(self._clauses, parts))
            case q.Split(test, then, otherwise):
                for outcome in self._evaluated(test):
                    self.is_exact &= type(outcome) is bool
                    branch = then if truthy(outcome) else otherwise
                    return q.UNKNOWN if outcome is UNUSABLE else self._clauses(branch)
                # Only those rows remain for which the policy does not reach the test.
                return self._clauses(q.Junction("&&", (then, otherwise)))
            case q.Comparison(column, op, operand):
                for value in self._evaluated(operand):
                    self.is_exact &= _has_column_type(column, op, value)
                    return _comparison(column, op, value)
                return q.NEVER
        return q.UNKNOWN if condition is None else q.ALWAYS if condition else q.NEVER

    def _evaluated(self, operand: Value) -> list[Value]:
        """Return an operand's value, or none if it fails in a way that makes a policy false."""
        try:
            return [drive(operand(), "a policy") if type(operand) is FunctionType else operand]
        except FAILURES as error:
            if as_soma_error(error).kind not in FAULTS:
                raise
            self.has_failed, self.is_exact = True, False
            return []


def _has_column_type(column: str, op: q.Operator, value: Value) -> bool:
    """Return whether an operand has a type with which no comparison of the column fails."""
    if value is None:
        return op in (q.EQUAL, q.PRESENT)
    values = value if op == q.IN else [value]
    wanted = _TYPES.get(column.rpartition(":")[2])
    return type(values) is list and all(type(item) is wanted for item in values)


def _comparison(column: str, op: q.Operator, value: Value) -> q.Clauses:
    """Return the clauses of a comparison. A missing or mistyped claim must not cause a scan."""
    if value is UNUSABLE:
        return q.UNKNOWN
    unequal = _NEVER_EQUAL.get(column.rpartition(":")[2], ())
    if value is None and op != q.PRESENT and (op != q.EQUAL or column.startswith("|key")):
        return q.NEVER
    if op == q.EQUAL and type(value) in unequal:
        return q.NEVER
    if op == q.IN and type(value) is list:
        value = [item for item in value if type(item) not in unequal]
    return [(q.Comparison(column, op, usable(value)),)] if can_compare(op, value) else q.UNKNOWN
