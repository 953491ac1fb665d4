"""What goes wrong in the calls of one node, and the same for all nodes of a cluster together.

Entities and stored calls are replicated, so each node knows of them. Errors are counted where they
happen, and a timer may run on the leader alone: a page has to ask the other nodes for these.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from ...base import limits
from ...txn.call_metrics import HandlerName, to_wall

if TYPE_CHECKING:
    from ..app import App

TROUBLES = "troubles"
"""The command of the bus that asks a node for its report."""


class ErrorStat(NamedTuple):
    """Errors of a handler or `timer` at one line; times in ms since the epoch. `urgent_errors`:
    they need attention now."""

    cell: str
    handler: str
    at: str
    timer: bool
    refusal: bool
    pressing: bool
    message: str
    number: int
    since: int
    last: int


class NodeReport(NamedTuple):
    """Of one node: its build, why it does not serve (None: it does), its errors, and when timers
    of cells with `scale` have last run there, if that went well (by `Cell.title`)."""

    build: str
    unready: str | None
    troubles: list[ErrorStat]
    well: dict[str, int]


def report_of(app: App, build: str, unready: str | None) -> NodeReport:
    """That of this node."""
    well = {
        f"{name.cell}.{name.handler}": to_wall(tally.last)
        for name, tally in app.call_metrics.handlers.items()
        if not tally.ill and is_timer(app, name) and type(app.cells[name.cell]).soma_scale
    }
    return NodeReport(build, unready, list(_error_stats(app)), well)


def encode_report(report: NodeReport) -> str:
    """As it is sent. Fields have names, so that a later version may add some."""
    troubles = [trouble._asdict() for trouble in report.troubles]
    return json.dumps({**report._asdict(), "troubles": troubles})


def decode_report(text: str) -> NodeReport | None:
    """None for what this version cannot read."""
    kinds = (str, str, str, bool, bool, bool, str, int, int, int)
    fields = list(zip(ErrorStat._fields, kinds, strict=True))
    try:
        sent = json.loads(text)
        troubles = [
            ErrorStat(*(kind(one[name]) for name, kind in fields)) for one in sent["troubles"]
        ]
        well = {name: int(at) for name, at in sent["well"].items()}
        unready = None if sent["unready"] is None else str(sent["unready"])
        return NodeReport(str(sent["build"]), unready, troubles, well)
    except (ValueError, TypeError, KeyError, AttributeError, OverflowError):
        return None


def is_timer(app: App, name: HandlerName) -> bool:
    """Whether a timer is counted under that name, and no handler."""
    cell = app.cells.get(name.cell)
    return cell is not None and any(info.title == name.handler for info in cell.soma_timers)


def _error_stats(app: App) -> Iterator[ErrorStat]:
    """Errors of a timer press until it has succeeded again, others for some minutes. That a program
    refuses something is worth a word only when it happens often."""
    recent, now = app.call_metrics.recent(), app.engine.clock()
    for (name, at), errors in app.call_metrics.errors.items():
        timer, seen = is_timer(app, name), recent[name]
        often = seen.refused >= max(limits.REFUSALS_LEAST, seen.calls * limits.REFUSALS_SHARE)
        fresh = now - errors.last <= limits.ATTENTION_MS and (often or not errors.refusal)
        pressing = app.call_metrics.handlers[name].ill if timer else fresh
        told = errors.message, errors.count, errors.first, errors.last
        yield ErrorStat(name.cell, name.handler, at, timer, errors.refusal, pressing, *told)


def urgent_errors(reports: Mapping[str, NodeReport]) -> Iterator[tuple[ErrorStat, list[str]]]:
    """What needs attention, each line once, with the nodes where it fails. A timer that has gone
    well on another node since has moved there, and is mended."""
    found = (
        (node, one)
        for node, report in reports.items()
        for one in report.troubles
        if one.pressing and not any(_is_resolved(one, other) for other in reports.values())
    )
    return _merge_errors(found)


def faults(reports: Mapping[str, NodeReport]) -> Iterator[ErrorStat]:
    """All errors that are no refusals, each line once."""
    found = ((node, one) for node, report in reports.items() for one in report.troubles)
    return (one for one, _ in _merge_errors(found) if not one.refusal)


def _is_resolved(trouble: ErrorStat, report: NodeReport) -> bool:
    return report.well.get(f"{trouble.cell}.{trouble.handler}", 0) > trouble.last


def _merge_errors(found: Iterable[tuple[str, ErrorStat]]) -> Iterator[tuple[ErrorStat, list[str]]]:
    places: dict[Any, dict[str, ErrorStat]] = {}
    for node, one in found:
        places.setdefault((one.cell, one.handler, one.at), {})[node] = one
    for alike in places.values():
        number = sum(one.number for one in alike.values())
        since = min(one.since for one in alike.values())
        newest = max(alike.values(), key=lambda one: one.last)
        yield newest._replace(number=number, since=since), sorted(alike)
