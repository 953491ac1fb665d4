"""The arguments that a route can receive in its path, headers and cookies (design/verifier.md).

    POST /orders/{id}, beside POST /orders/new    →    id != "" && id != "new"

A body can carry any value, and a query any but `()`, for which the parameter is left out. The
conditions are sufficient, so they may exclude values that would arrive.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import partial

from somart.core.http.routes.routing import DOCS, DOCUMENT
from somart.core.model.parameter_sources import COOKIE, HEADER, OUTSIDE_BODY
from somart.core.model.path_template import ANY_TEXT, REMAINDER, VARIABLE, Segment, segments_of

from ....frontend import nodes as n
from ....frontend.program import Program, per_program
from ....resolve.annotations.routes import routed_handlers
from ....resolve.annotations.wire_options import parameter_sources
from ..memory_model.type_paths import variants_of
from ..memory_model.values import BOOL, INT, LIST, STRING, UNIT, VARIANT, Value
from ..smt import terms as t
from ..smt.terms import Term
from .input_checks import formats_in, is_uuid, matches_pattern

_PLAIN = "^[A-Za-z0-9_-]+$"
"""What a header, a cookie and a remainder are certain to carry unchanged."""


def can_be_sent(program: Program, handler: n.Handler, param: n.Param, value: Value) -> Term:
    """Return a condition under which a request reaches a handler with this value of a parameter."""
    if not handler.routes:
        return t.TRUE
    route = handler.routes[0]
    for at, segment in enumerate(route.path.split("/")[1:]):
        if param.name in (names := VARIABLE.findall(segment)):
            limits = _in_segment(program, route, at, names.index(param.name), param.type, value)
            return t.and_(t.not_(value.is_(UNIT)), fits_path(handler, param.name, value), *limits)
    source = parameter_sources(program, handler)[param.name][0]
    if source not in OUTSIDE_BODY and route.method != "GET":
        return t.TRUE
    record = program.records.get(param.type.name)
    fields = record.fields if record else ()
    parts = [(field.type, field.default, value.field(field.name)) for field in fields]
    conditions = []
    for declared, default, part in [*parts, (param.type, param.default, value)]:
        if default is not None and not isinstance(default, n.Unit):
            conditions.append(t.not_(part.is_(UNIT)))
        if source in (HEADER, COOKIE):
            conditions.append(_is_plain(program, declared, part))
    return t.and_(*conditions)


def fits_path(handler: n.Handler, name: str, value: Value) -> Term:
    """Return what holds for each argument that a route receives: no path variable is empty."""

    def is_in_path(route: n.Route) -> bool:
        return name in VARIABLE.findall(route.path.partition(REMAINDER)[0])

    if not (handler.routes and all(map(is_in_path, handler.routes))):
        return t.TRUE
    return t.implies(value.is_(STRING), t.not_(t.eq(value.atom, t.EMPTY)))


def unsendable(conditions: Iterable[Term], key: Term) -> list[Term]:
    """Return the ways in which a key can violate conditions that `can_be_sent` has returned."""
    terms = list(t.subterms(conditions))
    operands = (*term.args for term in terms if term.op == "=")
    literals = dict.fromkeys(x for x in operands if x.op == "constant" and x.sort == "String")
    return [*(t.eq(key, x) for x in literals), *map(t.not_, formats_in(terms, key))]


def unless_empty(conditions: Iterable[Term]) -> Term:
    """Return what remains of the results of `can_be_sent` if no String is empty."""
    condition = t.and_(*conditions)
    tests = (x for x in t.subterms([condition]) if x.op == "=" and t.EMPTY in x.args)
    return t.replace(condition, dict.fromkeys(tests, t.FALSE))


def _words(program: Program, declared: n.TypeRef, value: Value) -> Iterator[tuple[Term, str]]:
    """Yield the spelling of each Bool or variant that a value may be, with its condition."""
    if value.may_be(BOOL):
        yield t.and_(value.is_(BOOL), value.truth), "true"
        yield t.and_(value.is_(BOOL), t.not_(value.truth)), "false"
    for name, variant in variants_of(program, declared).items():
        word = variant.decl.name if variant.decl.wire is None else str(variant.decl.wire)
        yield t.and_(value.is_(VARIANT), t.eq(value.atom, t.string(name))), word


def _matches(text: Term, pattern: str) -> Term:
    if text.op == "constant":
        return t.boolean(re.fullmatch(pattern, text.data) is not None)
    return matches_pattern(text, pattern)


def _is_plain(program: Program, declared: n.TypeRef, value: Value) -> Term:
    """A List may have only one item, because no condition can name all items of a longer one."""

    def is_plain_word(kind: n.TypeRef, part: Value) -> Term:
        is_plain = t.or_(_matches(part.atom, _PLAIN), is_uuid(part.atom))
        words = (
            t.implies(x, _matches(t.string(word), _PLAIN))
            for x, word in _words(program, kind, part)
        )
        return t.and_(t.implies(part.is_(STRING), is_plain), *words)

    if not value.may_be(LIST):
        return is_plain_word(declared, value)
    item = is_plain_word(declared.args[0] if declared.args else declared, value.item(t.ZERO))
    is_single = t.and_(t.le(value.size, t.ONE), item)
    return t.ite(value.is_(LIST), is_single, is_plain_word(declared, value))


def _in_segment(
    program: Program, route: n.Route, at: int, position: int, declared: n.TypeRef, value: Value
) -> Iterator[Term]:
    """Yield the conditions on the variable at a position in the segment `at` of a route's path."""
    own = segments_of(route.path)[at]
    tests = [
        partial(_avoids, own=own, rival=rival) for rival in _rival_segments(program, route, at)
    ]
    if own.is_remainder:
        yield _is_plain(program, declared, value)
    elif position:  # The first variable is the longest, so it takes all but the last separator.
        tests.append(partial(_lacks, literal=own.literals[position]))
    text = t.ite(value.is_(INT), t.text(value.only(INT).number), value.atom)
    words = [(condition, t.string(word)) for condition, word in _words(program, declared, value)]
    for test in tests:
        yield value.is_(STRING, INT, BOOL, VARIANT)  # whose spellings are known
        yield t.implies(value.is_(STRING, INT), test(text))
        yield from (t.implies(condition, test(word)) for condition, word in words)


def _rival_segments(program: Program, route: n.Route, at: int) -> Iterator[Segment]:
    """Yield the segment `at` of each route that takes some of this route's requests there."""
    own = segments_of(route.path)
    if at == 0:
        yield from segments_of(f"/__soma/static/{DOCS}/{DOCUMENT}")  # the runtime's own paths
    # A plain remainder is one segment, and so matches no longer route.
    for theirs in _paths(program).get((route.method, len(own)), ()):
        if all(map(Segment.covers, own, theirs)) and not theirs[at].covers(own[at]):
            yield theirs[at]


@per_program
def _paths(program: Program) -> dict[tuple[str, int], list[Sequence[Segment]]]:
    """Return the paths of all routes, by their method and their number of segments."""
    paths: dict[tuple[str, int], list[Sequence[Segment]]] = {}
    for route in (handler.routes[0] for _, handler in routed_handlers(program)):
        segments = segments_of(route.path)
        paths.setdefault((route.method, len(segments)), []).append(segments)
    return paths


def _avoids(text: Term, own: Segment, rival: Segment) -> Term:
    """Return a condition under which a variable does not make its segment match a narrower one."""
    taken = [str(rival)] if own.is_remainder else own.match(str(rival)) or []
    if len(rival.literals) == 1:
        return t.and_(*(t.not_(t.eq(text, t.string(x))) for x in taken))
    added = "".join(taken).replace(ANY_TEXT, "")
    return _lacks(text, added) if added else t.FALSE


def _lacks(text: Term, literal: str) -> Term:
    """Return a condition under which a String does not contain a literal."""
    marks = [x for x in literal if not x.isalnum()] or [*literal]
    return _matches(text, f"^[^{''.join(map(re.escape, dict.fromkeys(marks)))}]+$")
