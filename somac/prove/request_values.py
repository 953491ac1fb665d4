"""The arguments that a route can receive in its path, headers and cookies (design/liveness.md).

    POST /orders/{id}, beside POST /orders/new    →    id != "" && id != "new"

A body or a query can carry any value. The conditions are sufficient, so they may exclude values
that would arrive.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from somart.core.model.parameter_sources import COOKIE, HEADER
from somart.core.model.path_template import ANY_TEXT, REMAINDER, VARIABLE, Segment, segments_of

from ..frontend import nodes as n
from ..frontend.program import Program
from ..resolve.routes import routed_handlers
from ..resolve.wire_options import parameter_sources
from . import terms as t
from .input_checks import formats_in, is_uuid, matches_pattern
from .terms import Term
from .values import INT, LIST, STRING, UNIT, Value

_PLAIN = "^[A-Za-z0-9_-]+$"
"""What a header, a cookie and a remainder are certain to carry unchanged."""


def can_be_sent(program: Program, handler: n.Handler, param: n.Param, value: Value) -> Term:
    """Return a condition under which a request reaches a handler with this value of a parameter."""
    if not handler.routes:
        return t.TRUE
    route = handler.routes[0]
    for at, part in enumerate(route.path.split("/")[1:]):
        if param.name in (names := VARIABLE.findall(part)):
            limits = _in_segment(program, route, at, names.index(param.name), value)
            return t.and_(t.not_(value.is_(UNIT)), fits_path(handler, param.name, value), *limits)
    if parameter_sources(program, handler)[param.name][0] not in (HEADER, COOKIE):
        return t.TRUE
    record = program.records.get(param.type.name)
    parts = [value.field(field.name) for field in record.fields] if record else [value]
    return t.and_(*map(_is_plain, parts))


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
    operands = (x for term in terms if term.op == "=" for x in term.args)
    literals = dict.fromkeys(x for x in operands if x.op == "constant" and x.sort == "String")
    return [*(t.eq(key, x) for x in literals), *map(t.not_, formats_in(terms, key))]


def _is_plain(value: Value) -> Term:
    """A List may have only one item, because no condition can name all items of a longer one."""

    def is_plain_string(part: Value) -> Term:
        return t.implies(
            part.is_(STRING), t.or_(matches_pattern(part.atom, _PLAIN), is_uuid(part.atom))
        )

    if not value.may_be(LIST):
        return is_plain_string(value)
    is_single = t.and_(t.le(value.size, t.ONE), is_plain_string(value.item(t.ZERO)))
    return t.ite(value.is_(LIST), is_single, is_plain_string(value))


def _in_segment(
    program: Program, route: n.Route, at: int, position: int, value: Value
) -> Iterator[Term]:
    """Yield the conditions on the variable at a position in the segment `at` of a route's path."""
    own = segments_of(route.path)[at]
    text = t.ite(value.is_(INT), t.text(value.only(INT).number), value.atom)
    if own.is_remainder:
        yield _is_plain(value)
    elif position:  # The first variable is the longest, so it takes all but the last separator.
        yield t.implies(value.is_(STRING, INT), _lacks(text, own.literals[position]))
    for rival in _rival_segments(program, route, at):
        yield t.implies(value.is_(STRING, INT), _avoids(text, own, rival))


def _rival_segments(program: Program, route: n.Route, at: int) -> Iterator[Segment]:
    """Yield the segment `at` of each route that takes some of this route's requests there."""
    own = segments_of(route.path)
    for other in (handler.routes[0] for _, handler in routed_handlers(program)):
        theirs = segments_of(other.path)
        # A plain remainder is one segment, and so matches no longer route.
        if other.method != route.method or len(theirs) != len(own):
            continue
        if all(map(Segment.covers, own, theirs)) and not theirs[at].covers(own[at]):
            yield theirs[at]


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
    return matches_pattern(text, f"^[^{''.join(map(re.escape, dict.fromkeys(marks)))}]+$")
