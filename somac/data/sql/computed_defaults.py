"""Writes the handlers that stand for sequences, and for defaults that are not constants.

A field's default must be a constant, so `created timestamp default now()` becomes:

    on _defaults_of_orders() { return { created: utc_now() } }
"""

import re
from collections.abc import Sequence

from .catalog import Counter, Impact, Table
from .record_fields import Field, is_generated_key

_NOW = r"""(now|(transaction|statement|clock)_timestamp)\(\)|(current_|local)timestamp(\(\d\))?
    |datetime\('now'\)"""
_UTC_NOW = rf"""{_NOW}|timezone\('utc'(::text)?,({_NOW})\)|({_NOW})attimezone'utc'(::text)?
    |strftime\('%y-%m-%dt?%h:%m:%[sf]z?','now'\)|unixepoch\(\)|strftime\('%s','now'\)"""
_CALLS = {
    "DateTime": (_UTC_NOW, "utc_now()"),
    "Date": (rf"current_date|date\('now'\)|{_NOW}|\(({_NOW})\)::date", "today()"),
    "UUID": (r"(\w+\.)?(gen_random_uuid|uuid_generate_v4|uuidv4)\(\)", "uuid()"),
}
"""For each type, a pattern of defaults in lower case and without spaces, and their equivalent."""
_COUNTER = """
    on {handler}() -> Int {{
        let {value} = {slot}["next"] ?? {start}
        {slot}.set("next", {value} {step})
        return {value}
    }}"""


def counter_handler(counter: Counter, variable: str) -> str:
    """Return the handler that stands for `nextval`. `variable` is a name that no slot has."""
    step = f"{'+' if counter.increment > 0 else '-'} {abs(counter.increment)}"
    names = {"handler": _next_handler(counter), "slot": counter.slot, "value": variable}
    return _COUNTER.format(**names, start=counter.start, step=step)


def defaults_handler(table: Table, fields: Sequence[Field], counters: Sequence[Counter]) -> str:
    """Return the handler that computes the defaults of some fields, or "". List those defaults."""
    handler, calls = f"_defaults_of_{table.slot}", {}
    for own in fields:
        column = own.column
        if is_generated_key(table, column) and own.type == "Int":
            calls[own.name] = "next_id()"
        elif call := _call(own, counters):
            calls[own.name] = call
            note = f"the default {column.default}, unless a write has ...{handler}()"
            table.omit(Impact.DETAIL, column.name, note)
        else:
            table.omit(Impact.BEHAVIOUR, column.name, f"the default {column.default}")
    if {*calls.values()} <= {"next_id()"}:
        return ""
    listed = ", ".join(f"{name}: {call}" for name, call in calls.items())
    return f"\n    on {handler}() {{ return {{ {listed} }} }}"


def _next_handler(counter: Counter) -> str:
    return f"_next_in_{counter.slot}"


def _call(own: Field, counters: Sequence[Counter]) -> str:
    for counter in counters:
        if own.column.default == counter.call and own.type == "Int":
            return f"{_next_handler(counter)}()"
    written = "".join(own.column.default.lower().split())
    pattern, call = _CALLS.get(own.type, ("", ""))
    return call if re.fullmatch(rf"\(*({pattern})\)*", written, re.VERBOSE) else ""
