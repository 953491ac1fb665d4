"""Finds the conditions under which each class of callers has an access.

    note.author == caller.user || is_admin(note.org, caller.user)      Admin, Member (own author)

The candidates are statements that can justify an access, such as owning the row. A grant has a
minimal set of them: the access is possible although all others are false. When no further set
exists, the solver has proved that each access satisfies one of the grants.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import KEY
from ...resolve.annotations.claims import claims_record
from ...verify.access_table import ANY_ROLE, IS, NOT_ROLES, Grant
from ..memory_model import values as v
from ..memory_model.state import HAS
from ..memory_model.type_paths import validated_types
from ..smt import terms as t
from ..smt.terms import FALSE, Symbol, Term
from ..symbolic.execution import Execution
from .queries import Query, columns_in
from .rows import Access, AccessContext
from .standing import Classes, Standing, literals_compared_with, plain_words

Candidates = dict[str, Term]
OWN = "own "
ROLE = "role "
THROUGH = "through "
WITH = "with "
_TYPE_OF_PART = {"member": v.LIST, "atom": v.STRING, "int": v.INT, "truth": v.BOOL}


def minimal_sets(
    query: Query, is_in_class: Term, candidates: Candidates, known: Sequence[str] = ()
) -> Iterator[list[str]]:
    """Yield the names of each minimal set of candidates with which the query can hold.

    Each `known` candidate has a grant already.
    """
    covered: list[Sequence[Term]] = [[candidates[name]] for name in known]

    def suffices(names: Sequence[str]) -> bool:
        others = ([term] for name, term in candidates.items() if name not in names)
        return query.may_hold([is_in_class], [*covered, *others])

    while is_in_class is not FALSE and suffices(list(candidates)):
        if not candidates or suffices([]):
            yield []
            return
        needed = list(candidates)
        for name in reversed(candidates):
            if suffices(fewer := [other for other in needed if other != name]):
                needed = fewer
        covered.append([candidates[name] for name in needed])
        # A key that has the caller's name usually repeats a field, which says more.
        has_field = any(x.startswith(OWN) and not x.startswith(OWN + KEY) for x in needed)
        yield [name for name in needed if not (has_field and name.startswith(OWN + KEY))]


def with_excluded_roles(grants: list[Grant], classes: Classes) -> list[Grant]:
    """Say which of the named roles lack the access that any other role has."""
    named = [who for who in classes.conditions if who not in (*NOT_ROLES, ANY_ROLE)]

    def completed(grant: Grant) -> Grant:
        lacking = [
            f"not {who}"
            for who in named
            if not any(other.covers(grant._replace(who=who)) for other in of_named)
        ]
        return grant._replace(conditions=(*grant.conditions, *lacking))

    of_named = [grant for grant in grants if grant.who != ANY_ROLE]
    return [*of_named, *(completed(grant) for grant in grants if grant.who == ANY_ROLE)]


def with_other_gaps(run: Execution, formula: Term) -> Term:
    """Return a formula in which the code that is not modelled may have other results."""
    unknowns = (term.data for term in t.subterms([formula]) if t.has_role(term, "unknown"))
    symbols = {symbol for symbol in unknowns if symbol.name in run.gaps}

    def change(term: Term, args: tuple[Term, ...]) -> Term | None:
        if term.op != "apply" or term.data not in symbols:
            return None
        return t.apply(term.data._replace(version="other"), term.sort, *args)

    return t.rewriter(change)(formula) if symbols else formula


def own_paths(names: Iterable[str]) -> list[str]:
    return [name.removeprefix(OWN) for name in names if name.startswith(OWN)]


# --- Candidates -----------------------------------------------------------------------------------


def ownership(
    context: AccessContext, standing: Standing, access: Access, formula: Term
) -> Candidates:
    """Return for each String in the row or its key that it is the caller's name."""
    user, candidates = standing.user, {}
    mentioned = set(t.subterms([formula]))
    for path in context.paths_of(access.table):
        value = context.value_at(access.table, access.key, access.row, path)
        if value.may_be(v.STRING) and (value.atom in mentioned or path.startswith(KEY)):
            are_strings = t.and_(user.is_(v.STRING), value.is_(v.STRING))
            candidates[OWN + path] = t.and_(are_strings, t.eq(value.atom, user.atom))
    return candidates


def token_roles(standing: Standing, formula: Term) -> Candidates:
    """Return for each of `caller.roles` that a formula tests that the caller has it."""
    roles, position = standing.request.field("roles"), t.variable("role")
    role = v.item_of(roles, position).atom
    return {
        ROLE + plain_words(name): t.exists(
            position, t.and_(roles.member(position), t.eq(role, t.string(name)))
        )
        for name in literals_compared_with([role], [formula])
    }


def claims(standing: Standing, formulas: Iterable[Term], ignored: Iterable[Term]) -> Candidates:
    """Return for each claim that one of its tests holds, unless the `ignored` terms read it."""

    def claims_in(terms: Iterable[Term]) -> set[str]:
        return {symbol.path[0][1:] for symbol in claim_symbols(standing, terms)}

    skipped = claims_in(ignored)
    if not claims_in(formulas := list(formulas)) - skipped:
        return {}
    tests = (x for x in t.subterms(formulas) if x.op == "=" or _is_flag(x))
    return _any_of(
        (f"claim {plain_words(name)}{_literal_in(test)}", test)
        for test in tests
        if not test.free
        for name in claims_in([test]) - skipped
    )


def _literal_in(test: Term) -> str:
    is_literal = test.op == "=" and test.args[1].op == "constant"
    return f" is {plain_words(str(test.args[1].data))}" if is_literal else ""


def have_expected_types(context: AccessContext, standing: Standing, formula: Term) -> Term:
    """Return that each claim has its declared type, or else the one that a formula tests."""
    record = claims_record(context.program)
    parts: dict[str, set[str]] = {}
    for symbol in claim_symbols(standing, [formula]):
        parts.setdefault(symbol.path[0], set()).add(symbol.part)
    expected = []
    for step, used in parts.items():
        types = tuple(kind for part, kind in _TYPE_OF_PART.items() if part in used)[:1] or v.ANY
        if record:
            types = validated_types(context.program, n.TypeRef(record), (step,))
        expected.append(standing.request.field("claims").field(step[1:]).is_(*types))
    return t.and_(*expected)


def claim_symbols(standing: Standing, terms: Iterable[Term]) -> list[Symbol]:
    whole = t.subterms([standing.request.field("claims").size])
    names = {x.data.name for x in whole if t.has_role(x, "input") and x.data.part == "size"}
    inputs = (term.data for term in t.subterms(terms) if t.has_role(term, "input"))
    return [symbol for symbol in inputs if symbol.name in names and symbol.path]


def lookups(
    standing: Standing,
    names: Mapping[str, str],
    formulas: Iterable[Term],
    counts: Callable[[Term], bool],
) -> Candidates:
    """Return for some tables that a lookup finds a row, under the caller's name or otherwise."""
    return _any_of(
        ((THROUGH if is_of_user(standing, row) else WITH) + names[row.data.name], row)
        for row in columns_in(formulas)
        if row.data.part == HAS and row.data.name in names and not row.free and counts(row)
    )


def secrets(
    names: Mapping[str, str], formulas: Sequence[Term], arguments: Iterable[str], access: Access
) -> Candidates:
    """Return for each stored String that the client has sent it, or the text that it is a hash of.

    A key counts too, unless it merely names the row of the access.
    """
    sent = set(arguments)

    def is_sent(term: Term) -> bool:
        if term.op == "ite":  # a default
            return any(map(is_sent, term.args[1:]))
        if t.has_role(term, "pure") and not t.is_call(term, "tuple"):
            return any(map(is_sent, term.args))
        return t.has_role(term, "input") and term.sort == "String" and term.data.name in sent

    tests: list[tuple[str, Term]] = []
    for term in t.subterms(formulas):
        sides = (term.args, term.args[::-1]) if term.op == "=" else ()
        for given, stored in (pair for pair in sides if is_sent(pair[0])):
            for column in columns_in([stored]):
                if column.data.part == "atom" and column.data.name in names:
                    field = plain_words("".join((names[column.data.name], *column.data.path)))
                    tests.append((f"knows {field}", t.eq(column, given)))
    compared = set(t.tables_of(*(test for _, test in tests)))
    for row in columns_in(formulas):
        name, key = row.data.name, row.args[0]
        names_row = key is access.key or name in (access.table.name, *compared)
        is_secret = t.is_call(key, "sha256", "sha512") or not names_row
        if row.data.part == HAS and name in names and is_secret and is_sent(key):
            tests.append((f"knows a key of {names[name]}", row))
    return _any_of(tests)


def flags_of_caller(
    context: AccessContext, standing: Standing, formula: Term, classes: Classes
) -> Candidates:
    """Return the tests of rows under the caller's name, such as `if users.is_admin`."""
    names = context.names_except(*classes.tables)
    tests = []
    for column in columns_in([formula]):
        symbol = column.data
        if symbol.name in names and is_of_user(standing, column) and not column.free:
            field = plain_words("".join((names[symbol.name], *symbol.path)))
            tests += [(f"if {name}", test) for name, test in literal_tests(field, column, formula)]
    return _any_of(tests)


def is_of_user(standing: Standing, column: Term) -> bool:
    """Return whether a column is read at the caller's name, or at a key that is made from it."""
    return standing.user.atom in (column.args[0], *column.args[0].args)


def literal_tests(field: str, part: Term, formula: Term) -> Iterator[tuple[str, Term]]:
    """Yield the tests of one part of a field: that it is true, or a literal of the formula."""
    if _is_flag(part):
        yield field, part
    elif part.data.part == "atom":
        for literal in literals_compared_with([part], [formula]):
            yield field + IS + plain_words(literal), t.eq(part, t.string(literal))


def _is_flag(term: Term) -> bool:
    return term.op == "apply" and term.data.part == "truth"


def _any_of(tests: Iterable[tuple[str, Term]]) -> Candidates:
    candidates: Candidates = {}
    for name, test in tests:
        candidates[name] = t.or_(candidates.get(name, FALSE), test)
    return dict(sorted(candidates.items()))
