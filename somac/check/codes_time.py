"""Diagnostic codes for schedules, time zones and state timeouts."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E290",
        "An unknown time zone",
        "An `every` goes by the clocks of a zone that does not exist. Zones have the names of the"
        " IANA database, a place for each set of rules, so that a change of summer time is known;"
        " an offset like `+05:30` has no summer time.",
        'cell A { every day at 02:00 in "Berlin" { print("night") } }',
        'cell A { every day at 02:00 in "Europe/Berlin" { print("night") } }',
    ),
    CodeInfo(
        "E291",
        "A time or a day that never comes",
        "An `every` waits for a time that no clock shows, or for a day that no month has. One on"
        " the 31st runs in the seven months that have one; `last` is the last day of each month.",
        'cell A { every month on 32 at 02:00 { print("night") } }',
        'cell A { every month on last at 02:00 { print("night") } }',
    ),
    CodeInfo(
        "E292",
        "An `after` of an unknown state",
        "`after 3d in unpaid { … }` runs for each entity that has been in a state for so long. The"
        " state has to be one of exactly one state machine of the same cell.",
        'cell A { state o { new -> open -> paid } after 3d in opne { transition(_id, "paid") } }',
        'cell A { state o { new -> open -> paid } after 3d in open { transition(_id, "paid") } }',
    ),
    CodeInfo(
        "E293",
        "An `after` of the initial state",
        "Every id is in the initial state from the outset, those that nobody has used included. So"
        " there is no time from which an `after` could count. It needs a state that entities come"
        " into by a transition.",
        'cell A { state o { open -> paid } after 3d in open { transition(_id, "paid") } }',
        'cell A { state o { new -> open -> paid } after 3d in open { transition(_id, "paid") } }',
    ),
)
