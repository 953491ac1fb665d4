"""Checks of calendar schedules and state timeouts.

In `every day at 02:00 in "Europe/Berlin"`, the day, time and zone must exist. In `after 3d in
awaiting_payment`, entities must enter the state by a transition. `run` and `serve` also reject a
program that breaks these rules, because the timer would never fire or would stop the node.
"""

from collections.abc import Iterator, Sequence

lazy from somart.core.model.time_zones import UnknownZone, zone_of

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, sections
from ..context import CheckContext, error
from ..types.sum_types import states

LONGEST_MONTH = 31


def check_times(context: CheckContext) -> Iterator[Diagnostic]:
    """Report `time_errors` as a checker pass."""
    yield from time_errors(context.program)


def time_errors(program: Program) -> tuple[Diagnostic, ...]:
    """Return the errors in the program's schedules and state timeouts."""
    return tuple(*_timers(cell) for cell in program.all_cells)


def _timers(cell: n.Cell) -> Iterator[Diagnostic]:
    for timer in sections(cell, n.Every):
        if timer.calendar is not None:
            yield from _calendar(timer.calendar)
    machines = sections(cell, n.Machine)
    for after in sections(cell, n.After):
        if after.state:
            yield from _check_state_timeout(after, after.state, machines)


def _check_state_timeout(
    after: n.After, state: str, machines: Sequence[n.Machine]
) -> Iterator[Diagnostic]:
    having = [machine for machine in machines if state in states(machine)]
    if not having:
        known = [*states(machine) for machine in machines]
        near = nearest(state, known)
        hint = f"did you mean '{near}'?" if near else "name a state of this cell's own machine"
        yield error(
            "E292", "other", f"no state machine of this cell has a state '{state}'", after, hint
        ).about(state, near)
    elif len(having) > 1:
        names = " and ".join(f"'{machine.name}'" for machine in having)
        hint = "rename the state in one of the machines"
        yield error("E292", "other", f"both {names} have a state '{state}'", after, hint)
    elif having[0].initial == state:
        yield error(
            "E293",
            "other",
            f"the initial state '{state}' cannot have a timeout, because it has no entry time",
            after,
            f'add a new initial state, and enter this one with transition(id, "{state}")',
        )


def _calendar(calendar: n.Calendar) -> Iterator[Diagnostic]:
    for time in calendar.times:
        hours, minutes = map(int, time.split(":"))
        if hours > 23 or minutes > 59:
            hint = "midnight is 00:00" if (hours, minutes) == (24, 0) else "from 00:00 to 23:59"
            yield error("E291", "other", f"invalid time of day {time}", calendar, hint)
    if calendar.day and calendar.day != n.LAST_DAY and not 1 <= calendar.day <= LONGEST_MONTH:
        yield error(
            "E291",
            "other",
            f"invalid day of the month: {calendar.day}",
            calendar,
            "write a day from 1 to 31, or `last`",
        )
    try:
        zone_of(calendar.zone)
    except UnknownZone as unknown:
        hint = 'use an IANA time zone name, such as "Europe/Berlin" or "UTC"'
        yield error("E290", "other", str(unknown), calendar, hint)
