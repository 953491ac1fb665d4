"""The annotation `rate_limit(100, "1min", user)` of a handler or a cell."""

import re

from somart.core.base.units import TIME_UNITS
from somart.core.model.rate_limits import (
    BY_ADDRESS,
    BY_CLAIM,
    KEY_SEPARATOR,
    RateLimit,
    is_of_caller,
)

from ...frontend import nodes as n
from ...frontend.declarations.cell_guards import RATE_LIMIT, takes_cell_rules
from ...frontend.program import REQUEST, Program, handlers_of
from .routes import routed_handlers

FAILURES = "failures"
LIMITS_OF = "limits_of"
"""`limits_of(Accounts.login, "email = form.value.email")` counts a route as that other one."""
_PERIOD = re.compile(r"([0-9]{1,9})([a-z]+)")


def rate_limit_notes(owner: n.Cell | n.Handler) -> list[n.Annotation]:
    """Return the `rate_limit(…)` annotations that are written on a cell or a handler."""
    notes = owner.named if isinstance(owner, n.Handler) else owner.annotations
    return [note for note in notes if note.word == RATE_LIMIT]


def period_of(text: str) -> int:
    """Return the milliseconds of a period such as "1min", or 0 if it is malformed."""
    match = _PERIOD.fullmatch(text)
    return int(match[1]) * dict(TIME_UNITS).get(match[2], 0) if match else 0


def count_of(text: str) -> int | str:
    """Return a count, or the name of the setting that has it."""
    return int(text) if re.fullmatch(r"-?[0-9][0-9_]{0,17}(?<!_)", text) else text


def counts_failures(note: n.Annotation) -> bool:
    """Return whether `failures` follows the keys. In place of the only key, it is a parameter."""
    return len(note.names) > 3 and note.names[-1] == FAILURES


def keys_of(note: n.Annotation, handler: n.Handler | None) -> list[str]:
    """Return the keys of a limit as the runtime names them. A cell's limit has no `handler`."""
    params = () if handler is None else handler.params
    types = {"req": REQUEST} | {param.name: param.type.name for param in params}
    keys = []
    written = note.names[2:-1] if counts_failures(note) else note.names[2:]
    for key in written:
        owner, _, claim = key.partition(".claims.")
        keys.append(BY_CLAIM + claim if claim and types.get(owner) == REQUEST else key)
    return keys


def has_rate_limits(cell: n.Cell | None, handler: n.Handler) -> bool:
    return bool(rate_limit_notes(handler) or (cell and rate_limit_notes(cell)))


def argument_keys(handler: n.Handler) -> list[str]:
    """Return the keys of a handler's own limits that are paths in its arguments."""
    own = (*keys_of(note, handler) for note in rate_limit_notes(handler))
    keys = (key for key in own if key != BY_ADDRESS and not is_of_caller(key))
    return list(dict.fromkeys(keys))


def limit_owner(program: Program, note: n.Annotation) -> tuple[n.Cell, n.Handler] | None:
    """Return the route that a `limits_of` names."""
    cell_name, _, name = note.names[0].rpartition(".")
    cell = program.cells_by_name.get(cell_name)
    handler = handlers_of(cell).get(name) if cell else None
    return (cell, handler) if cell and handler and handler.routes else None


def key_sources(note: n.Annotation) -> dict[str, str]:
    """Return where a route with `limits_of` has the keys that the other one names differently."""
    pairs = (text.partition("=") for text in note.names[1:])
    return {key.strip(): source.strip() for key, _, source in pairs}


def rate_limits_of(program: Program, cell: n.Cell, handler: n.Handler) -> list[RateLimit]:
    """Return the limits that apply to a handler: the cell's, its own and those that it shares."""
    applying = _declared_limits(program, cell, handler)
    for note in handler.named:
        if note.word == LIMITS_OF and (owner := limit_owner(program, note)):
            sources = key_sources(note)
            for limit in _declared_limits(program, *owner):
                renamed = tuple((key, sources[key]) for key in limit.keys if key in sources)
                applying.append(limit._replace(sources=renamed))
    return list(dict.fromkeys(applying))


def _declared_limits(program: Program, cell: n.Cell, handler: n.Handler) -> list[RateLimit]:
    shared = rate_limit_notes(cell)
    if shared and not takes_cell_rules(handler, bool(routed_handlers(program))):
        shared = []
    own = rate_limit_notes(handler)
    scopes = ((cell.name, None, shared), (f"{cell.name}.{handler.name}", handler, own))
    return [
        RateLimit(
            scope,
            count_of(note.names[0]),
            period_of(note.names[1]),
            KEY_SEPARATOR.join(keys_of(note, owner)),
            counts_failures(note),
        )
        for scope, owner, notes in scopes
        for note in notes
        if len(note.names) >= 3
    ]
