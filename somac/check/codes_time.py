"""Diagnostic codes for schedules, time zones and state timeouts."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E290",
        "Unknown time zone",
        "An `every` block names a time zone that does not exist. Use a name from the IANA"
        " database, such as `Europe/Berlin`, which follows that location's daylight saving rules."
        " A fixed offset such as `+05:30` has no daylight saving time.",
        'cell A { every day at 02:00 in "Berlin" { print("night") } }',
        'cell A { every day at 02:00 in "Europe/Berlin" { print("night") } }',
    ),
    CodeInfo(
        "E291",
        "Invalid time or day in a schedule",
        "An `every` block names a time of day or a day of the month that does not exist. A"
        " schedule on the 31st runs only in the seven months that have one; use `last` for the"
        " last day of every month.",
        'cell A { every month on 32 at 02:00 { print("night") } }',
        'cell A { every month on last at 02:00 { print("night") } }',
    ),
    CodeInfo(
        "E292",
        "State timeout on an unknown state",
        "`after 3d in unpaid { … }` runs for each entity that has been in the state for that long."
        " The state must belong to exactly one state machine of the same cell.",
        'cell A { state o { new -> open -> paid } after 3d in opne { transition(_id, "paid") } }',
        'cell A { state o { new -> open -> paid } after 3d in open { transition(_id, "paid") } }',
    ),
    CodeInfo(
        "E293",
        "State timeout on the initial state",
        "Every id, even one that has never been used, is implicitly in the initial state, so the"
        " timeout has no start time. Use a state that entities enter through a transition.",
        'cell A { state o { open -> paid } after 3d in open { transition(_id, "paid") } }',
        'cell A { state o { new -> open -> paid } after 3d in open { transition(_id, "paid") } }',
    ),
    CodeInfo(
        "W294",
        "Mixed units of time",
        "Durations such as `2s` and instants from `now_ms()` and `parse_time` are milliseconds, but"
        " `now()` returns seconds, so `now() + 2s` is 33 minutes ahead. Use `now_ms()`. In `later`,"
        " `in` takes a duration and `at` an instant.",
        "cell A { on deadline() { now() + 2s } }",
        "cell A { on deadline() { now_ms() + 2s } }",
    ),
)
