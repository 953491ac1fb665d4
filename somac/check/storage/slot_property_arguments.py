"""Checks of property arguments, as in `ttl(30d)`, `capacity(500)` and `evict(lru)`.

At run time, an argument of the wrong type is ignored or replaced by the default.
"""

from __future__ import annotations

from dataclasses import replace

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.spelling import nearest
from ...resolve.index_queries import INDEXED
from ...resolve.unique_fields import UNIQUE

EVICTION = ("lru", "lfu", "fifo", "random")
TIMES = ("ttl", "retain")
COUNTS = ("capacity", "max_key_bytes", "max_value_bytes", "max_element_bytes", "max_instances")


def wrong_value(prop: n.Property, owner: str) -> Diagnostic | None:
    """Return a diagnostic if the argument is invalid. `owner` names the slot or state machine."""
    name, value = prop.name, prop.args[0] if prop.args else None
    if name in TIMES and not isinstance(value, n.Duration | n.Int | n.Float):
        return _wrong(prop, owner, "a time", f"{name}(30d)")
    if name in COUNTS and not isinstance(value, n.Int | n.Float):
        return _wrong(prop, owner, "a number", f"{name}(1000)")
    if name == "evict" and value is not None:
        word = value.value if isinstance(value, n.Str) else ""
        if word not in EVICTION:
            near = nearest(word, EVICTION) or EVICTION[0]
            return _wrong(prop, owner, f"one of {', '.join(EVICTION)}", f"evict({near})")
    has_fields = prop.args and all(isinstance(arg, n.Str) for arg in prop.args)
    if name in (INDEXED, UNIQUE) and not has_fields:
        wrong = _wrong(prop, owner, "field names", f"{name}(customer)")
        return replace(wrong, severity=Severity.WARNING)  # earlier versions ignored it
    if isinstance(value, n.Bool) and not value.value:
        return _wrong(prop, owner, "no `false` argument: the property would still be enabled", "")
    return None


def _wrong(prop: n.Property, owner: str, wanted: str, example: str) -> Diagnostic:
    return Diagnostic(
        "E106",
        Severity.ERROR,
        f"property '{prop.name}' on '{owner}' takes {wanted}",
        prop.span,
        "invalid_properties",
        fix=f"write `{example}`" if example else f"remove `{prop.name}`",
    )
