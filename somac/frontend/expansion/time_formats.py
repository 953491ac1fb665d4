"""Lets a literal time format stand where the zone would.

format_time(at, "%H:%M")    →    format_time(at, "UTC", "%H:%M")

A computed argument stays a zone, so that a client's zone can never become a format.
"""

from dataclasses import replace

from .. import nodes as n

TAKE_TIME_FORMAT = ("format_time", "parse_time")


def with_default_zone(call: n.Call, is_piped: bool) -> n.Call:
    """Return the call with UTC as its zone if it has a format there. No zone's name has a `%`."""
    arguments = len(call.args) + 1 if is_piped else len(call.args)
    if arguments != 2 or not isinstance(pattern := call.args[-1], n.Str):
        return call
    if not any(isinstance(part, str) and "%" in part for part in pattern.parts):
        return call
    zone = replace(pattern, value="UTC", parts=("UTC",))
    return replace(call, args=(*call.args[:-1], zone, pattern))
