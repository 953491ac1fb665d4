"""Reads each read policy as a filter, so that it selects ranges (design/storage.md).

`staff.has((t.org, user)) || t.author == user` selects no range by itself. In a query with
`t.org == org`, its first half is the same for all rows, so it has a further reading for such
queries. `somart/core/queries/policies.py` evaluates the filters.
"""

from collections.abc import Collection, Iterator
from functools import partial
from itertools import combinations
from typing import NamedTuple, cast

from somart.core.model import query as q
from somart.core.model.index_spec import FIELD, ITEMS, OPTIONAL_FIELD
from somart.core.model.query import Comparison, Junction, Split

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.base.limits import POLICY_FIXED_COLUMNS
from ..frontend.catalogue.builtins import has_trait
from ..resolve.access.policies import RowPolicy, restricting
from ..resolve.annotations.scale_settings import shards_of
from ..resolve.code.call_syntax import literal_string
from ..typecheck import model as t
from .code import Code, Source
from .columns import ColumnFinder, Path, Term, inlined_terms
from .conditions import Condition, ConditionReader, junction, operands_of, parts_of
from .parent_tenants import ParentTenant, parent_tenants
from .policy_alternatives import alternatives_of, is_personal

_OTHER_USE = ""
"""Stands for a use of the row or key that no equality can replace."""


class Reading(NamedTuple):
    """A condition for the rows that agree in some `columns`, which its operands may read.

    If it `is_exact`, the policy admits each row for which it holds, unless an operand fails.
    """

    columns: q.Columns
    condition: Condition
    is_exact: bool = False


class PolicyFilter(NamedTuple):
    """Conditions that hold for each row that `policy` lets the caller read.

    The `readings` with more columns come first, and the last one has none. One of them may get the
    tenant from the `parents`. `shares` has the ids of the comparisons that do not select the rows
    of one caller, and so may select any number.
    """

    policy: RowPolicy
    readings: tuple[Reading, ...]
    alternatives: q.Alternatives
    parents: tuple[ParentTenant, ...]
    shares: frozenset[int]

    def parent(self, fixed: Collection[str]) -> ParentTenant | None:
        """Return the foreign key that implies the tenant, unless a query has `fixed` that."""
        return next((x for x in self.parents if x.column in fixed and x.tenant not in fixed), None)

    def reading(self, fixed: Collection[str]) -> Reading:
        """Return the reading for a query whose equalities fix some columns."""
        if parent := self.parent(fixed):
            fixed = (*fixed, parent.tenant)
        return next(x for x in self.readings if all(column in fixed for column in x.columns))


def policy_filters(code: Code, source: Source) -> tuple[PolicyFilter, ...]:
    """Return a filter for each policy that can hide rows of a source."""
    policies = restricting(code.program, source.slot[1])
    return tuple(_policy_filter(code, source, policy) for policy in policies)


def _policy_filter(code: Code, source: Source, policy: RowPolicy) -> PolicyFilter:
    readings = tuple(_readings(code, source, policy))[::-1]
    conditions = [reading.condition for reading in readings]
    is_of_caller = partial(is_personal, code, policy)
    alternatives = alternatives_of(conditions, is_of_caller)
    cell, slot = source.slot
    if slot.name in shards_of(cell):  # a read of the caller's rows would involve all shards
        alternatives = alternatives._replace(personal=())
    used = {*reading.columns for reading in readings}
    parents = tuple(key for key in parent_tenants(code, source.slot) if key.tenant in used)
    comparisons = (x for whole in conditions for x in parts_of(whole) if isinstance(x, Comparison))
    shares = frozenset(id(x) for x in comparisons if not is_of_caller(x))
    return PolicyFilter(policy, readings, alternatives, parents, shares)


def _readings(code: Code, source: Source, policy: RowPolicy) -> Iterator[Reading]:
    """Yield the readings of a policy, those with the fewest columns first."""
    variables = code.resolution.scopes(policy.body).function.variables[:3]
    if any(var.writes > 1 for var in variables):
        yield Reading((), None)
        return
    general = _PolicyReader(code, source, policy, ())
    yield general.reading()
    wanted = list(general.wanted)[:POLICY_FIXED_COLUMNS]
    for size in range(len(wanted)):
        for columns in combinations(wanted, size + 1):
            reader = _PolicyReader(code, source, policy, columns)
            reading = reader.reading()
            operands = operands_of(reading.condition)
            if {*reader.uses(term) for term in operands} == {*columns}:
                yield reading


class _PolicyReader(ConditionReader):
    """Reads a policy for rows that agree in the `fixed` columns."""

    def __init__(self, code: Code, source: Source, policy: RowPolicy, fixed: q.Columns) -> None:
        body, is_log = policy.body, policy.slot.type.name != "Map"
        self._params = _, key, row = code.resolution.scopes(body).function.variables[:3]
        columns = ColumnFinder(code, source._replace(part="values"))
        key_path = ColumnFinder(code, source._replace(part="keys")).row
        # A block is neither a column nor the same for all rows.
        unindexed: Path | Term = Term(body, n.Block(()))
        term = Term(body, body.root).binding(key, key_path or unindexed)
        super().__init__(
            columns, term.binding(row, unindexed if is_log else columns.row or unindexed)
        )
        self._fixed = fixed
        self.wanted: dict[str, None] = {}
        """The columns in the parts that select no range."""
        self._is_exact = not is_log
        self._operands: dict[int, Term] = {}
        """The operands of all parts that were read, by the ids of their nodes."""
        self._eager: dict[int, Term] = {}
        """The values of variables and parameters, which a policy computes even if it uses none."""

    def reading(self) -> Reading:
        """Return the policy's condition.

        An error makes a policy false. So a condition is exact only if nothing can fail for some of
        the rows, and if it evaluates all that can fail for all of them.
        """
        condition = _plannable(self._code, self.read(self._scope))
        evaluated = {id(operand.node) for operand in operands_of(condition)}
        if not (self._is_exact and evaluated >= self._operands.keys()):
            return Reading(self._fixed, condition)
        eager = [term for term in self._eager.values() if not self._is_total(term)]
        if None in parts_of(condition) or not all(map(self._can_evaluate, eager)):
            return Reading(self._fixed, condition)
        tests = (term.at(n.Binary("==", cast("n.Expr", term.node), n.Unit())) for term in eager)
        checks = [Split(test, True, True) for test in tests]
        return Reading(
            self._fixed, Junction("&&", (condition, *checks)) if checks else condition, True
        )

    def _is_total(self, term: Term) -> bool:
        """Return whether a value is only a constant or a part of the row or of the caller."""
        node = term.node
        if self._code.types.conversion(node) is not None:
            return False
        if isinstance(node, n.Field):
            owner = self._code.types.of(node.target)
            return not (owner.dynamic or owner.absence) and self._is_total(term.at(node.target))
        is_literal = isinstance(node, n.Int | n.Bool | n.Unit) or literal_string(node) is not None
        return is_literal or self._member(term) is not None or isinstance(node, n.Name)

    def _can_evaluate(self, term: Term) -> bool:
        return self.is_invariant(term) and not _may_cycle(self._code, term)

    def read(self, term: Term, holds: bool = True) -> Condition:
        condition = super().read(term, holds)
        if condition is None:
            self.wanted |= dict.fromkeys(filter(None, self.uses(term)))
        # A `match` fails for a row that has no arm.
        is_partial = isinstance(term.node, n.Match) and not (holds or self.is_invariant(term))
        self._is_exact &= condition is not None and not is_partial
        self._operands |= {id(operand.node): operand for operand in operands_of(condition)}
        self._eager |= {id(x.node): x for x in term.bound.values() if isinstance(x, Term)}
        return condition

    def compare(self, path: Path, op: q.Operator, operand: Term) -> Condition:
        is_field = all(_is_total(step[0]) for step in path.steps)
        self._is_exact &= is_field and not q.is_untyped(self._columns.column(path))
        self._is_exact &= op != q.PREFIX or not path.type.absence
        return super().compare(path, op, operand)

    def _comparison(self, left: Term, op: q.Operator, right: Term, holds: bool) -> Condition:
        # The variables of a helper that gives a field are not seen here.
        sides = (side for side in (left, right) if not self.is_invariant(side))
        self._is_exact &= not any(self._calls_helper(side) for side in sides)
        return super()._comparison(left, op, right, holds)

    def _call(self, term: Term) -> Condition:
        _, args = self._code.builtin(term.body, term.node)
        sides = (side for side in map(term.at, args) if not self.is_invariant(side))
        self._is_exact &= not any(self._calls_helper(side) for side in sides)
        return super()._call(term)

    def _calls_helper(self, term: Term) -> bool:
        nodes = walk(term.node)
        calls = (
            x for x in nodes if isinstance(x, n.Call) and not self._code.builtin(term.body, x)[0]
        )
        return any(calls) or any(isinstance(x, n.Block) for x in walk(term.node))

    def is_invariant(self, term: Term) -> bool:
        if not all(column in self._fixed for column in self.uses(term)):
            return False
        # An operand is one Python function, in which the variables of two terms could clash.
        declaring = {id(x): x for x in inlined_terms(self._code, term) if self._declared_in(x)}
        names = {var.name for x in declaring.values() for var in self._declared_in(x)}
        if len(declaring) > 1 or any(var.name in names for var in self._params):
            return False
        return self._is_invariant(self._without_paths(term), may_declare=True)

    def _without_paths(self, term: Term) -> Term:
        """Return a term in which the row and the key are variables, like the caller."""
        variables = {self._columns.var(term, node) for node in walk(term.node)}
        bound = {
            var: self._without_paths(value)
            for var, value in term.bound.items()
            if var in variables and isinstance(value, Term)
        }
        return term._replace(bound=bound)

    def uses(self, term: Term) -> Iterator[str]:
        """Yield the columns that a term reads, and `_OTHER_USE` if it needs more of a row."""
        if (path := self._member(term)) is not None:
            column = self._columns.column(path)
            is_scalar = path.type.kind in ("String", "Int", "Bool") or self._columns.enum(path)
            yield column if is_scalar and not q.has_items(column) else _OTHER_USE
            return
        if (value := term.bound.get(self._columns.var(term, term.node))) is not None:
            yield from self.uses(value) if isinstance(value, Term) else [_OTHER_USE]
        for child in children(term.node):
            yield from self.uses(term.at(child))

    def _member(self, term: Term) -> Path | None:
        """Return the path of the row, the key or a part of them, if nothing converts the whole."""
        match term.node:
            case n.Name():
                value = term.bound.get(self._columns.var(term, term.node))
                path = self._member(value) if isinstance(value, Term) else value
            case n.Field(target, name) if self._code.types.field_access(term.node) == "entry":
                path = self._columns.field(self._member(term.at(target)), name)
            case n.Method(target, n.INDEX, (position,)):
                path = self._columns.element(self._member(term.at(target)), position)
            case _:
                return None
        is_converted = self._code.types.conversion(term.node) is not None
        return None if path and is_converted and path.type.kind not in t.SCALARS else path


def _plannable(code: Code, condition: Condition) -> Condition:
    """Leave to the policy itself what selects no range, or depends on how policies recurse."""
    match condition:
        case Junction(connective, parts):
            return junction(connective, [_plannable(code, part) for part in parts])
        case Split(test, then, otherwise):
            branches = _plannable(code, then), _plannable(code, otherwise)
            return None if _may_cycle(code, test) else Split(test, *branches)
        case Comparison(column, op, operand):
            is_range = op in (q.EQUAL, q.IN, *q.BOUNDS) and not q.is_state(column)
            return condition if is_range and not _may_cycle(code, operand) else None
    return condition


def _may_cycle(code: Code, operand: Term) -> bool:
    callees = (
        edge.callee
        for term in inlined_terms(code, operand)
        for node in walk(term.node)
        for edge in code.graph.edges_at(term.body, node)
    )
    return any(
        id(body.root) in code.recursive or n.While in map(type, code.resolution.nodes(body))
        for body in code.graph.reachable(callees)
    )


def _is_total(step: str) -> bool:
    """Return whether a step of a column fails for no row of the declared type."""
    is_access = step in (FIELD, OPTIONAL_FIELD, ITEMS, "key", "int", "default")
    return is_access or has_trait(step, "total")
