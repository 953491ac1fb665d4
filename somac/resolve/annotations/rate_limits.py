"""The annotation `rate_limit(100, "1min", user)` of a handler or a cell."""

from __future__ import annotations

import re

from somart.core.base.units import TIME_UNITS
from somart.core.model.rate_limits import BY_CLAIM, KEY_SEPARATOR, RateLimit

from ...frontend import nodes as n
from ...frontend.declarations.cell_guards import RATE_LIMIT, takes_cell_rules
from ...frontend.program import REQUEST, Program
from .routes import routed_handlers

FAILURES = "failures"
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


def rate_limits_of(program: Program, cell: n.Cell, handler: n.Handler) -> list[RateLimit]:
    """Return the limits that apply to a handler, the cell's first."""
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
