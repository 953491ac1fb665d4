"""Error statistics of a node, and their aggregation across a cluster.

Entities and jobs are replicated, so every node knows them. Errors are counted only where they
occur, and a timer may run only on the leader, so the dashboard must query the other nodes.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from ...base import limits
from ...base.version import VERSION
from ...model.time_zones import rules_version
from ...txn.outcomes.call_metrics import HandlerName, to_wall
from .waiting_work import Delay, node_delays
lazy from ...executor.app import App
lazy from ...txn.cell import Cell

TROUBLES = "troubles"
"""The bus command that requests a node's report."""


class ErrorStat(NamedTuple):
    """The errors of a handler or timer at one source line.

    Times are in Unix milliseconds. `pressing` is true if the errors need attention now.
    """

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
    callers: Sequence[str] = ()


class NodeReport(NamedTuple):
    """One node's build, readiness and errors.

    `unready` is why the node is not serving, or None. `well` maps the timers of cells with `scale`
    (`Cell.title`) to their last run on this node, if it succeeded. `queues` are the job queues that
    it has seen, as (owning cell, `Cell.handler`). A `sharded` node follows the placement of rows on
    PostgreSQL, so `soma reshard` may move them to the databases whose identities it `reaches`.
    `contact` tells its peers there how to connect (`postgres/peers/network.py`).
    `version` names its schema in a deploy. `delays` say what keeps its callers waiting.
    `time_zones` is the version of its rules for them.
    """

    build: str
    unready: str | None
    troubles: list[ErrorStat]
    well: dict[str, int]
    queues: Sequence[tuple[str, str]] = ()
    sharded: bool = False
    reaches: Sequence[str] = ()
    contact: str = ""
    version: str = ""
    delays: Sequence[Delay] = ()
    decrypts_events: bool = False
    time_zones: str = ""


def report_of(app: App, build: str, unready: str | None) -> NodeReport:
    """Return the report for this node."""
    well = {
        f"{name.cell}.{name.handler}": to_wall(tally.last)
        for name, tally in app.call_metrics.handlers.items()
        if not tally.ill and is_timer(app, name) and _is_shared(app, app.cells[name.cell])
    }
    return NodeReport(
        build,
        unready,
        list(_error_stats(app)),
        well,
        tuple(app.operator_actions.queues()),
        version=app.deploy.version,
        delays=tuple(node_delays(app)),
        time_zones=rules_version(),
    )


def _is_shared(app: App, cell: Cell) -> bool:
    """Return whether a cell's timers move between nodes."""
    return cell.soma_scale is not None or app.operator_actions.tables[cell].remote


def encode_report(report: NodeReport) -> str:
    """Encode a report as JSON. Fields are named so that later versions can add more."""
    failures = [failure._asdict() for failure in report.troubles]
    return json.dumps({**report._asdict(), "troubles": failures, "release": VERSION})


def decode_report(text: str) -> NodeReport | None:
    """Decode a report, or return None if this version cannot read it."""
    kinds = (str, str, str, bool, bool, bool, str, int, int, int)
    fields = list(zip(ErrorStat._fields[:-1], kinds, strict=True))
    try:
        sent = json.loads(text)
        failures = [
            ErrorStat(*(kind(one[name]) for name, kind in fields))._replace(
                callers=tuple(map(str, one["callers"]))
            )
            for one in sent["troubles"]
        ]
        well = {name: int(at) for name, at in sent["well"].items()}
        unready = None if sent["unready"] is None else str(sent["unready"])
        queues = tuple((str(cell), str(what)) for cell, what in sent["queues"])
        return NodeReport(
            str(sent["build"]),
            unready,
            failures,
            well,
            queues,
            version=str(sent["version"]),
            delays=tuple(
                Delay(str(level), str(message), int(since))
                for level, message, since in sent["delays"]
            ),
            time_zones=str(sent.get("time_zones", "")),  # the previous release does not say
        )
    except ValueError, TypeError, KeyError, AttributeError, OverflowError:
        return None


def reported_version(text: str | None) -> str:
    """Return the `version` in an encoded report, or "" if it has none."""
    return report.version if (report := decode_report(text or "")) else ""


def is_timer(app: App, name: HandlerName) -> bool:
    """Return whether `name` refers to a timer rather than a handler."""
    cell = app.cells.get(name.cell)
    return cell is not None and any(info.title == name.handler for info in cell.soma_timers)


def failing_work(app: App) -> list[str]:
    """Return the names of the loops, timers and jobs that keep failing on this node."""
    jobs = {what for _, what in app.operator_actions.queues()}
    handlers = {
        f"{'timer' if one.timer else 'job'} {one.cell}.{one.handler}"
        for one in _error_stats(app)
        if one.pressing
        and one.number >= limits.LOOP_FAILURES
        and app.call_metrics.handlers[HandlerName(one.cell, one.handler)].ill
        and (one.timer or f"{one.cell}.{one.handler}" in jobs)
    }
    shards = ["a shard"] if app.loops.is_partial_outage() else []
    return [*shards, *(one.loop for one in app.loops.failing()), *sorted(handlers)]


def _error_stats(app: App) -> Iterator[ErrorStat]:
    """Yield this node's error statistics.

    Errors are pressing for a few minutes, and those of timers and jobs until the next success.
    Rejections by the program are pressing only if they are frequent.
    """
    recent, now = app.call_metrics.recent(), app.engine.clock()
    for (name, at), errors in app.call_metrics.errors.items():
        timer, seen = is_timer(app, name), recent[name]
        often = seen.refused >= max(limits.REFUSALS_LEAST, seen.calls * limits.REFUSALS_SHARE)
        is_ill = app.call_metrics.handlers[name].ill
        fresh = now - errors.last <= limits.ATTENTION_MS and (often or not errors.is_rejection)
        # Retries are what a job is for, and one that still fails is listed as a job.
        has_recovered = errors.is_job and not is_ill and not errors.is_rejection
        pressing = is_ill if timer else fresh and not has_recovered
        fields = errors.message, errors.count, errors.first, errors.last, errors.callers
        yield ErrorStat(name.cell, name.handler, at, timer, errors.is_rejection, pressing, *fields)


def urgent_errors(reports: Mapping[str, NodeReport]) -> Iterator[tuple[ErrorStat, list[str]]]:
    """Yield the errors that need attention, merged by source line, with the affected nodes.

    A timer that has since succeeded on another node has moved there and counts as resolved.
    """
    found = (
        (node, one)
        for node, report in reports.items()
        for one in report.troubles
        if one.pressing and not any(_is_resolved(one, other) for other in reports.values())
    )
    return _merge_errors(found)


def faults(reports: Mapping[str, NodeReport]) -> Iterator[ErrorStat]:
    """Yield all errors other than rejections, merged by source line."""
    found = ((node, one) for node, report in reports.items() for one in report.troubles)
    return (one for one, _ in _merge_errors(found) if not one.refusal)


def _is_resolved(failure: ErrorStat, report: NodeReport) -> bool:
    return report.well.get(f"{failure.cell}.{failure.handler}", 0) > failure.last


def _merge_errors(found: Iterable[tuple[str, ErrorStat]]) -> Iterator[tuple[ErrorStat, list[str]]]:
    locations: dict[Any, dict[str, ErrorStat]] = {}
    for node, one in found:
        locations.setdefault((one.cell, one.handler, one.at), {})[node] = one
    for alike in locations.values():
        number = sum(one.number for one in alike.values())
        since = min(one.since for one in alike.values())
        newest = max(alike.values(), key=lambda one: one.last)
        yield newest._replace(number=number, since=since), sorted(alike)
