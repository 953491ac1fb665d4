"""Finds what else an access requires, once a class of callers and their grounds are given.

    r.open && r.until > now_ms() && !bans.has(caller.user)

requires `if open`, `unless in bans` and `depending on until`. Each is proved necessary by itself,
so removing a test removes a condition, and adding a test removes none.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from ...frontend.declarations.foreign_keys import KEY, VALUE, ForeignKey, foreign_keys
from ...resolve.access.tenants import tenant_of
from ...verify.access_table import IS, OR
from ..memory_model import values as v
from ..memory_model.state import HAS
from ..smt import terms as t
from ..smt.terms import Term
from . import conditions
from .conditions import Candidates
from .outcome_log import OutcomeLog
from .queries import Query, columns_in
from .rows import NEW, Access, AccessContext
from .standing import Standing, plain_words

_OPPOSITES = {
    conditions.OWN: "unless own ",
    conditions.ROLE: "unless role ",
    conditions.THROUGH: "unless in ",
    conditions.WITH: "without ",
}


_Row = tuple[str, Term]
"""The name of a table, and a key."""
_CALLER = "caller.user"


class _Source(NamedTuple):
    """A field, a claim or a setting. A field of another row than the accessed one has its `row`."""

    name: str
    row: _Row | None = None


class _Test(NamedTuple):
    """A statement that an access may require. Without a `name`, its sources describe it."""

    term: Term
    sources: tuple[_Source, ...]
    name: str = ""


class Case(NamedTuple):
    """The accesses for which all of `true` hold, and none of `false`.

    `grounds` are the candidates among the former. What follows from `usual` is no condition.
    """

    true: list[Term]
    grounds: Candidates
    false: Sequence[Term] = ()
    usual: Sequence[Term] = ()

    def may_hold(self, query: Query, true: Sequence[Term], false: Sequence[Term] = ()) -> bool:
        return query.may_hold([*self.true, *true], ([term] for term in (*self.false, *false)))


class Requirements:
    """The possible requirements of an access that takes place if `happens` holds.

    A route has `arguments`. Its tests of other rows count only for parents and credentials, or each
    check of a stock would. Those that a client passes by choosing an argument do not count.
    """

    def __init__(
        self,
        context: AccessContext,
        standing: Standing,
        access: Access,
        happens: Term,
        log: OutcomeLog,
        arguments: Collection[str] | None = None,
    ) -> None:
        self._context, self._standing, self._access = context, standing, access
        self._happens, self._settings = happens, log.settings
        self._arguments = arguments
        self._names = context.names_except()
        self._claims = set(conditions.claim_symbols(standing, [happens]))
        self._parents = set(self._parent_tables())
        self._mentioned = set(t.subterms([happens]))
        self._ties = list(self._find_ties())
        written = sorted(self._written_tests(log), key=_order_of_test)
        self._tests = [*self._owners(), *self._flags(), *written]

    @property
    def terms(self) -> list[Term]:
        """The terms that a query must know."""
        return [self._happens, *(test.term for test in (*self._ties, *self._tests))]

    def of(self, query: Query, case: Case, candidates: Candidates) -> tuple[list[str], list[Term]]:
        """Return the names and the terms of what a case requires."""

        def is_necessary(term: Term) -> bool:
            return not case.may_hold(query, [self._happens], [term])

        credentials = {_row_of(column) for column in columns_in(case.grounds.values())}
        stated, is_policy = self._stated(case), self._arguments is None
        counted: set[_Row | None] = {None, *credentials}
        names: list[str] = []
        terms: list[Term] = []
        for tie, ((path, row),), name in self._ties:
            if row in credentials and is_necessary(tie) and query.may_hold(terms, [[tie]]):
                terms.append(tie)
                if conditions.OWN + path not in case.grounds:
                    names.append(name)
            elif row and row[0] in self._parents and is_necessary(tie):
                counted.add(row)
        for test in (*_exclusions(candidates, is_policy), *self._tests):
            sources = {x.name for x in test.sources if is_policy or x.row in counted}
            if not test.name:
                sources = sources - stated if sources - stated - {_CALLER} else set()
            if (test.sources and not sources) or test.name in case.grounds:
                continue
            if is_necessary(test.term) and case.may_hold(query, [*case.usual, *terms], [test.term]):
                names.append(_described(test, sources, case.grounds))
                terms.append(test.term)
                stated |= sources if test.name else set()
        return list(dict.fromkeys(names)), terms

    def _stated(self, case: Case) -> set[str]:
        """Return the fields that the class and the grounds of a grant already speak of."""
        terms = (*case.grounds.values(), *case.false)
        names = {x.name for term in terms for x in self._sources_in(term)}
        return names | {self._standing.tenant_path(self._access.table) or KEY}

    # --- The possible requirements ----------------------------------------------------------------

    def _owners(self) -> Iterator[_Test]:
        """Yield that a field of another row, such as the parent, is the caller's name."""
        user = self._standing.user.atom
        for test in t.subterms([self._happens]):
            if test.op == "=" and user in test.args and not test.free:
                sources = filter(None, map(self._source, test.args))
                yield from (_Test(test, (), conditions.OWN + x.name) for x in sources if x.row)

    def _flags(self) -> Iterator[_Test]:
        """Yield both outcomes of each test of one value against a literal, the true ones first."""
        tests = [
            _Test(test, (source,), name)
            for term in t.subterms([self._happens])
            if not term.free and (source := self._source(term))
            for name, test in conditions.literal_tests(source.name, term, self._happens)
        ]
        tests.sort(key=lambda test: test.name)
        yield from (test._replace(name=f"if {test.name}") for test in tests)
        by_source: dict[tuple[_Source, ...], list[_Test]] = {}
        for test in (test for test in tests if IS in test.name):
            by_source.setdefault(test.sources, []).append(test)
        for sources, same in by_source.items():
            literals = OR.join(test.name.partition(IS)[2] for test in same)
            is_any = t.or_(*(test.term for test in same))
            yield _Test(is_any, sources, f"if {sources[0].name}{IS}{literals}")
        yield from (_Test(t.not_(term), sources, f"unless {name}") for term, sources, name in tests)

    def _written_tests(self, log: OutcomeLog) -> Iterator[_Test]:
        for outcome in log.outcomes:
            for position in outcome.free:  # A filter tests the row that is read.
                outcome = t.substitute(outcome, position, self._access.key)
            read = (column for column in columns_in([outcome]) if not column.free)
            sources = tuple(self._sources_in(outcome))
            if sources and self._mentioned.issuperset(read) and not self._is_chosen(outcome):
                yield _Test(outcome, sources)
                yield _Test(t.not_(outcome), sources)

    def _is_chosen(self, test: Term) -> bool:
        """Return whether a test compares an argument with anything but a setting."""
        names = {part.data.name for part in _operands(test) if part.op == "apply"}
        return names.isdisjoint(self._settings) and not names.isdisjoint(self._arguments or ())

    def _find_ties(self) -> Iterator[_Test]:
        """Yield for each other row that it names this one, one of its parents, or its tenant."""
        context, access = self._context, self._access
        read = (column for column in columns_in([self._happens]) if not column.free)
        others = [column for column in read if column.data.name != access.table.name]
        for path in self._identifying_paths():
            value = context.value_at(access.table, access.key, access.row, path)
            target = value.atom if value.may_be(v.STRING) else value.number
            name = "for this row" if path == KEY else f"for its {path}"
            for row in dict.fromkeys(map(_row_of, others)):
                ties = (self._names_value(x, target) for x in others if _row_of(x) == row)
                if (tie := t.or_(*ties)) is not t.FALSE:
                    yield _Test(tie, (_Source(path, row),), name)

    def _names_value(self, column: Term, target: Term) -> Term:
        """Return that a field, or a part of the key of a lookup, equals `target`."""
        if column.data.part != HAS:
            is_alike = column.data.part in ("int", "atom") and column.sort == target.sort
            return t.eq(column, target) if is_alike else t.FALSE
        key = column.args[0]
        parts = key.args if t.is_call(key, "tuple") or key.op == "text" else (key,)
        alike = (x for x in parts if x.sort == target.sort and x is not self._standing.user.atom)
        return t.and_(column, t.or_(*(t.eq(part, target) for part in alike)))

    def _references(self) -> list[ForeignKey]:
        table = self._access.table
        return [key for key in foreign_keys(table.cell) if key.slot is self._context.slot_of(table)]

    def _identifying_paths(self) -> Iterable[str]:
        table = self._access.table
        of_key = (path for path in self._context.paths_of(table) if path.startswith(KEY))
        paths = (*(key.path for key in self._references()), self._standing.tenant_path(table))
        return dict.fromkeys(filter(None, (*paths, *of_key)))

    def _parent_tables(self) -> Iterator[str]:
        program = self._context.program
        parents = [key.parent(program) for key in self._references()]
        if tenant := tenant_of(program):
            parents.append(tenant.slot)
        return (self._context.table_of(parent).name for parent in parents if parent)

    # --- Sources ----------------------------------------------------------------------------------

    def _sources_in(self, term: Term) -> Iterator[_Source]:
        return filter(None, map(self._source, _operands(term)))

    def _source(self, term: Term) -> _Source | None:
        if term.op != "apply" or term.data.part == HAS:
            return None
        symbol, field = term.data, "".join(term.data.path[:1]).removeprefix(t.ITEM)
        if term is self._standing.user.atom:
            return _Source(_CALLER)
        if symbol in self._claims:
            return _Source(plain_words(f"claims{field}"))
        if symbol.role != "column":
            return _Source(self._settings[symbol.name]) if symbol.name in self._settings else None
        if symbol.version not in ("", NEW):  # what a job or a later iteration finds
            return None
        table = self._context.tables.by_name[symbol.name]
        is_own_key = term.args[0] is self._access.key
        if table.kind == "machine":
            return _Source("state", None if is_own_key else _row_of(term))
        if table is self._access.table and is_own_key:
            return _Source(plain_words(field[1:] or VALUE))
        name = self._names.get(table.name)
        return _Source(plain_words(name + field), _row_of(term)) if name else None


def _described(test: _Test, sources: Collection[str], grounds: Candidates) -> str:
    """Return the text of a requirement. The opposite of a ground is about a second row."""
    if test.name.replace("unless ", "if ", 1) in grounds:
        return f"{test.name} of another row"
    return test.name or f"depending on {', '.join(sorted(sources))}"


def _row_of(column: Term) -> _Row:
    return column.data.name, column.args[0]


def _operands(term: Term) -> list[Term]:
    """Return the subterms of a term, apart from those that only select a row."""
    operands, seen = [term], {term}
    for part in operands:  # grows during iteration
        if not t.has_role(part, "column"):
            operands += (arg for arg in part.args if arg not in seen)
            seen.update(part.args)
    return operands


def _exclusions(candidates: Candidates, has_owners: bool) -> Iterator[_Test]:
    """Yield that the caller lacks a role, is not listed somewhere, or is not the row's owner."""
    for name, holds in candidates.items():
        for prefix, opposite in _OPPOSITES.items():
            if name.startswith(prefix) and (has_owners or prefix != conditions.OWN):
                yield _Test(t.not_(holds), (), opposite + name.removeprefix(prefix))


def _order_of_test(test: _Test) -> tuple[int, list[str]]:
    """Put simple tests first, whatever their order in the source."""
    names = sorted({source.name for source in test.sources})
    return len(names), names
