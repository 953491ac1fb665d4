"""Translates a read plan to SQL, for the calls in which its given tests have the same outcomes."""

from collections.abc import Iterator, Mapping
from functools import reduce
from itertools import product
from typing import NamedTuple

from ....core.base import limits
from ....core.model import query as q
from ....core.model import read_plan as r
from ....core.model.migration_spec import MIGRATIONS
from ....core.model.stored_types import ANY, TypeName
from ....core.txn.host import Host
from ....core.txn.sessions import REVOCATIONS
from ..layout.table import PostgresTable
from . import expressions as x
from .bounds import Bounds, BoundSlot, Given
from .expressions import NULL, Sql
from .facts import RangeFacts
from .given import Call
from .queries import Demand, Keys, QueryFetch
from .rows import fetch_presence, fetch_row, value_of
from .scopes import Output, Parameters, Scope
from .sender import Forms

Operand = Given | Sql
Test = bool | str
"""A condition that is decided, or its SQL."""
Case = tuple[Test, q.Clauses]

_MOST_CASES = 16
_NO_ITEMS = "null::bytea[]"
_NO_OUTPUT = Output((NULL.text,), lambda *_: None)


class Array(NamedTuple):
    """The items of a List or the keys of a query. See `Keys` for `is_exact` and `is_listed`."""

    text: str
    item: TypeName = ANY
    is_exact: bool = False
    is_single: bool = False
    is_listed: bool = False


class StatementBuilder:
    """Builds the statement for a call."""

    def __init__(
        self, app: Host, tables: Mapping[str, PostgresTable], terms: r.Terms, call: Call
    ) -> None:
        self._app, self._tables, self._terms, self._call = app, tables, terms, call
        self._types = app.spec.types
        self._root, self.parameters = Scope(), Parameters()
        self._logs: set[int] = set()
        """The queries whose keys are those of a log."""

    def forms(self, guard: str, placement: str = "") -> Forms | None:
        """Return the statement, or None if the call reads nothing in the database."""
        for at, term in enumerate(self._terms):
            if term.op in r.READS and self._may(term.inputs[0], self._root, lookup=True):
                scope = reduce(self._enter, sorted(self._terms.loops[at]), self._root)
                (self._array if term.op == r.QUERY else self._value)(at, scope)
        for at in range(len(self._call.sessions)):
            self._fetch_revocation(at)
        output, common = self._root.output(), frozenset(self._root.common)
        if output is None and not common:
            return None
        return Forms(output or _NO_OUTPUT, self.parameters.types, common, guard, placement)

    def _fetch_revocation(self, at: int) -> None:
        key = self.parameters.add((REVOCATIONS, at), lambda call: call.sessions[at].encode())
        fetch_row(self._root, self._tables[REVOCATIONS], key)

    def _fetch_fence(self, path: str) -> None:
        if (table := self._tables.get(f"{path}.{MIGRATIONS}")) is not None:
            self._root.common.add((table, None))

    def _most_rows(self, scope: Scope) -> int:
        """Return how long a range or a List may be. Those within loops multiply."""
        most = max(limits.ROWS_PER_PAGE // int(10**scope.depth), 2)
        return min(most, (self._app.spec.manifest.serve.max_rows_read or most) + 1)

    # --- loops ------------------------------------------------------------------------------------

    def _enter(self, scope: Scope, loop: int, sends: bool = True) -> Scope:
        """Return the scope in which an `ITEM` has a value."""
        if sends and (scope.defines(frozenset((loop,))) or loop in scope.children):
            return scope.children.get(loop, scope)
        (source,) = self._terms[loop].inputs
        array = self._array(source, scope)
        if sends and (array.is_single or array.text == _NO_ITEMS):
            home = scope.home(self._terms.loops[source])
            home.loops.add(loop)
            home.values[loop] = Sql(f"({array.text})[1]", array.item) if array.is_single else NULL
            return scope
        inner = Scope(scope, array.text)
        inner.loops.add(loop)
        inner.values[loop] = Sql(inner.item, array.item)
        if sends:
            scope.children[loop] = inner
        return inner

    def _array(self, at: int, scope: Scope) -> Array:
        (op, _, inputs), home = self._terms[at], scope.home(self._terms.loops[at])
        if op in (r.QUERY, r.COLLECT):
            if (op, at) not in home.values:
                home.values[op, at] = (
                    self._query(at, home)
                    if op == r.QUERY
                    else self._collected(home, inputs[0], inputs[1], inputs[2:])
                )
            array: Array = home.values[op, at]
            return array
        if op == r.LIST:
            return Array(
                f"array[{', '.join(str(self._sql(one, home)) for one in inputs)}]::bytea[]"
            )
        if op == r.IF and at not in self._terms.given:
            branches = zip(inputs[1:], (True, False), strict=True)
            arrays = [
                self._array(one, home) for one, b in branches if self._may(inputs[0], home, b)
            ]
            return Array(" || ".join(one.text for one in arrays), arrays[0].item)
        items = self._sql(at, home)
        return Array(x.items(items, self._most_rows(scope)), items.type.item)

    def _collected(self, scope: Scope, item: int, test: int, loops: tuple[int, ...]) -> Array:
        inner = self._enter(scope, loops[0], sends=False)
        if loops[1:]:
            nested = self._collected(inner, item, test, loops[1:])
            return Array(f"array(select unnest({nested.text}) {inner.tables})", nested.item)
        value, holds = self._sql(item, inner), self._may(test, inner)
        return Array(f"array(select {value} {inner.tables} where {holds})", value.type)

    # --- values -----------------------------------------------------------------------------------

    def _value(self, at: int, scope: Scope) -> Operand:
        if at in self._terms.given:
            return Given(at)
        home = scope.home(self._terms.loops[at])
        if at not in home.values:
            home.values[at] = self._evaluated(at, home)
        value: Operand = home.values[at]
        return value

    def _operand(self, at: int, scope: Scope) -> Operand:
        """Return a term's value, in a form that is cheap to repeat."""
        if isinstance(value := self._value(at, scope), Given) or self._terms[at].op == r.ROW:
            return value
        return value._replace(text=scope.home(self._terms.loops[at]).bind(value.text))

    def _sql(self, at: int, scope: Scope) -> Sql:
        if isinstance(value := self._operand(at, scope), Sql):
            return value
        if self._terms[value.position] == r.Term(r.CONSTANT):
            return NULL
        return Sql(self.parameters.add((value, "text"), lambda call: x.text_form(value.of(call))))

    def _evaluated(self, at: int, scope: Scope) -> Operand:
        op, detail, inputs = self._terms[at]
        if op in r.READS:
            return self._lookup(at, scope)
        if op == r.IF:
            if isinstance(test := self._may(inputs[0], scope), bool):
                return self._value(inputs[1 if test else 2], scope)
            then, otherwise = (self._sql(one, scope) for one in inputs[1:])
            declared = (otherwise if then.type == ANY else then).type
            if NULL in (then, otherwise):
                declared = declared._replace(optional=True)
            return Sql(f"case when {test} then {then} else {otherwise} end", declared)
        if op in (r.AND, r.OR, r.NOT) or (op, detail) == (r.CALL, "=="):
            return Sql(x.as_bytes(f"({self._may(at, scope)})::text"), x.BOOL)
        if op not in (r.FIELD, r.TEXT, r.CALL):
            return NULL
        args = [self._sql(one, scope) for one in inputs]
        if op == r.FIELD:
            return NULL if args[0] == NULL else x.field(self._types, args[0], detail, scope.bind)
        return Sql(" || ".join(map(str, args)), x.STRING) if op == r.TEXT else x.call(detail, args)

    # --- tests ------------------------------------------------------------------------------------

    def _may(self, at: int, scope: Scope, outcome: bool = True, lookup: bool = False) -> Test:
        """Return whether a test may have an outcome. A `lookup` is cheaper than testing rows."""
        terms, (op, detail, inputs) = self._terms, self._terms[at]
        if at in terms.given:
            return bool(self._call.values[at]) is outcome
        if op == r.NOT:
            return self._may(inputs[0], scope, not outcome, lookup)
        if op in (r.AND, r.OR):
            tests = [self._may(one, scope, outcome, lookup) for one in inputs]
            return _joined(tests, needs_all=(op == r.AND) is outcome)
        if op == r.IF:
            taken = [self._may(inputs[0], scope, branch, lookup) for branch in (True, False)]
            pairs = ((test, one) for test, one in zip(taken, inputs[1:], strict=True) if test)
            ways = [_joined([test, self._may(one, scope, outcome, lookup)]) for test, one in pairs]
            return _joined(ways, needs_all=False)
        if (op, detail) == (r.CALL, "==") and self._is_never_unit(*inputs):
            return not outcome
        if at in terms.opaque or not scope.defines(terms.loops[at]) or (lookup and op != r.AFTER):
            return True
        if op == r.AFTER:
            return self._follows(scope, detail == r.SLICED, *inputs) if outcome else True
        if (op, detail) == (r.CALL, "=="):
            left, right = (self._sql(one, scope) for one in inputs)
            return f"{left} is {'not ' if outcome else ''}distinct from {right}"
        return (
            f"coalesce({self._sql(at, scope)}, '') {'not ' if outcome else ''}in ('', 'false', '0')"
        )

    def _is_never_unit(self, left: int, right: int) -> bool:
        """Return whether `right` is `()`, and `left` ends in `??` and another constant."""
        (op, detail, inputs), unit = self._terms[left], r.Term(r.CONSTANT)
        default = self._terms[inputs[-1]] if (op, detail) == (r.CALL, "??") else unit
        return self._terms[right] == unit != default and default.op == r.CONSTANT

    def _follows(self, scope: Scope, is_sliced: bool, loop: int, skipped: int) -> Test:
        def count(call: Call) -> int:
            # After a miss the query may have no `Listing`, as while its rows are converted.
            return 0 if is_sliced and call.reach > 1 else Given(skipped).of(call)

        keys = self._array(self._terms[loop].inputs[0], scope)
        if keys.is_single or not (keys.is_listed if is_sliced else keys.is_exact):
            return True
        self.parameters.has_reach |= is_sliced
        number = self.parameters.number((r.AFTER, skipped, is_sliced), count)
        return f"{scope.home(frozenset((loop,))).number} > {number}"

    # --- reads ------------------------------------------------------------------------------------

    def _slot(self, path: str, name: str, log: bool = False) -> BoundSlot | None:
        """Return a slot, unless the node has it."""
        cell = self._app.cells[path]
        decl = cell.soma_slots[name]
        slot = getattr(cell, decl.attribute)
        slot = slot.local if decl.shared else slot
        self._fetch_fence(path)
        table = self._tables.get((slot.log if log else slot.table).name)
        return None if table is None else BoundSlot(slot, table, decl.declared)

    def _lookup(self, at: int, scope: Scope) -> Sql:
        op, (path, name), (guard, *keys) = self._terms[at]
        if not (test := self._may(guard, scope, lookup=True)):
            return NULL
        if op == r.STATE:
            return self._state(scope, path, name, _only_if(test, self._sql(keys[0], scope).text))
        if op == r.SIZE:
            for _, table, _ in filter(None, (self._slot(path, name, log) for log in (False, True))):
                RangeFacts(scope, (table, None)).size()
            return NULL
        bound = self._slot(path, name, log=not self._logs.isdisjoint(self._terms[keys[0]].inputs))
        if bound is None or NULL.text in (key := self._key(bound, keys[0], scope)):
            return NULL
        declared, key = bound.declared.row, _only_if(test, key)
        is_record = declared.name in self._types.records
        if op == r.ROW or self._reads_row(path, name, keys[0], test):
            is_json = is_record and not (declared.optional or bound.table.rules.encrypted)
            row = fetch_row(scope, bound.table, key, is_json)
        else:
            row = fetch_presence(scope, bound.table, key)
        if op == r.HAS:
            return Sql(x.as_bytes(f"({row} <> '')::text"), x.BOOL)
        return x.typed(self._types, value_of(row, is_record), declared)

    def _reads_row(self, path: str, name: str, key: int, test: Test) -> bool:
        """Return whether the statement fetches a row anyway, where `test` holds."""
        same = (x for x in self._terms if x[:2] == (r.ROW, (path, name)) and x.inputs[1] == key)
        return test is True and any(self._may(x.inputs[0], self._root, lookup=True) for x in same)

    def _state(self, scope: Scope, path: str, name: str, key: str) -> Sql:
        machine = next(
            one for one in self._app.cells[path].soma_bound if name in ("", one.decl.name)
        )
        if (table := self._tables.get(machine.table.name)) is None:
            return NULL
        self._fetch_fence(path)
        state = value_of(fetch_row(scope, table, key))
        return Sql(f"coalesce({state}, {x.constant(machine.decl.initial.encode())})", x.STRING)

    def _key(self, bound: BoundSlot, at: int, scope: Scope) -> str:
        op, _, inputs = self._terms[at]
        bounds, width = Bounds(bound, scope, self.parameters), len(bound.declared.key.args)
        if isinstance(key := self._operand(at, scope), Given):
            return self.parameters.add((bound, key), lambda call: bound.stored_key(key.of(call)))
        if op == r.LIST:
            return bounds.key([self._operand(one, scope) for one in inputs[:width]])
        if width and key.type.name:
            return bounds.key(
                [x.field(self._types, key, part, scope.bind) for part in range(width)]
            )
        return key.text

    def _query(self, at: int, scope: Scope) -> Array:
        _, detail, (guard, own, policies, hides, needed) = self._terms[at]
        read: r.QueryRead = detail
        path, name = read.cell, read.slot
        is_log = (
            read.part == "list" and self._app.cells[path].soma_slots[name].declared.name != "Map"
        )
        test = self._may(guard, scope)
        if not test or (bound := self._slot(path, name, is_log)) is None:
            return Array(_NO_ITEMS)
        if is_log:
            self._logs.add(at)
        steps, count = read.steps or (), self._terms[needed]
        items = None if count == r.Term(r.CONSTANT) else Given(needed)
        hides_rows = bool(self._call.values[hides])
        readable = self._cases(policies, scope) if hides_rows else [(True, q.ALWAYS)]
        keys: list[Keys] = []
        for (first, clauses), (second, of_policies) in product(self._cases(own, scope), readable):
            holds = _joined([test, first, second])
            where = holds if isinstance(holds, str) else ""
            fetch = QueryFetch(bound, scope, self.parameters, where, self._most_rows(scope))
            if read.part == "list":
                for other in (bound.slot.table, bound.slot.log):
                    fetch.first_key(self._tables[other.name])
            allowed = read.alternatives.beside(clauses, of_policies, self._is_unit)
            selected = q.countable(q.within(clauses, allowed), steps)
            needs_rows = not q.covers(clauses, allowed)
            demand = Demand(items, hides_rows, needs_rows, read.is_narrowed, read.ranked_by)
            keys += [fetch.scan()] if read.steps is None else fetch.keys(steps, selected, demand)
        is_exact = len(keys) == 1 and keys[0].is_exact
        array = scope.bind(" || ".join(one.array for one in keys) or _NO_ITEMS)
        is_single = is_exact and count[:2] == (r.CONSTANT, 1) and not keys[0].has_ties
        return Array(array, bound.declared.key, is_exact, is_single, is_exact and keys[0].is_listed)

    def _is_unit(self, operand: Operand) -> bool:
        return isinstance(operand, Given) and self._terms[operand.position] == r.Term(r.CONSTANT)

    def _cases(self, at: int, scope: Scope) -> list[Case]:
        """Return the clauses that a condition may have, each with the test for that."""
        op, detail, inputs = self._terms[at]
        if at in self._terms.given:
            return [(True, q.ALWAYS if self._call.values[at] else q.NEVER)]
        if op == r.COMPARE:
            is_list = detail.op == q.IN and inputs[0] not in self._terms.given
            array = self._array(inputs[0], scope) if is_list else None
            value = (
                Sql(scope.bind(array.text), array.item)
                if array
                else self._operand(inputs[0], scope)
            )
            return [(True, [(q.Comparison(detail.column, detail.op, value),)])]
        if op == r.IF:
            return list(self._split_cases(scope, *inputs))[:_MOST_CASES]
        if op not in (r.AND, r.OR):
            return [(True, q.UNKNOWN)]
        combine, neutral = (q.both, q.ALWAYS) if op == r.AND else (q.either, q.NEVER)
        cases: list[Case] = [(True, neutral)]
        for part in inputs:
            pairs = product(cases, self._cases(part, scope))
            cases = [(_joined([a[0], b[0]]), combine(a[1], b[1])) for a, b in pairs][:_MOST_CASES]
        return cases

    def _split_cases(self, scope: Scope, test: int, then: int, otherwise: int) -> Iterator[Case]:
        for outcome, branch in ((True, then), (False, otherwise)):
            if taken := self._may(test, scope, outcome):
                for holds, clauses in self._cases(branch, scope):
                    yield _joined([taken, holds]), clauses


def _joined(tests: list[Test], needs_all: bool = True) -> Test:
    """Return the conjunction or the disjunction of tests."""
    if (not needs_all) in tests:
        return not needs_all
    undecided = dict.fromkeys(test for test in tests if isinstance(test, str))
    return f"({(' and ' if needs_all else ' or ').join(undecided)})" if undecided else needs_all


def _only_if(test: Test, value: str) -> str:
    return value if test is True else f"case when {test} then {value} end"
