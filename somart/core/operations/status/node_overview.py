"""A node's status as JSON data, for the dashboard and `/__soma/state`.

This module scans no tables. States and calls are counted as they change, so a request costs the
same for ten entities as for a million.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

lazy import trio

from ...base import limits
from ...base.loop_health import LoopFailure
from ...errors import SomaError
from ...executor.concealment import shown_error
from ...executor.job_binding import missing_for
from ...executor.operator_actions import PAUSED, OperatorAction
from ...executor.workflow_jobs import pause_switch, run_of, workflow_named
from ...model.time_zones import rules_version
from ...storage.entities import HistoryRecord, StateSummary
from ...storage.interface import Reader, TableHandle
from ...storage.rows import Item, TableEntry
from ...txn.outbox.job_outbox import decode_job, failed_jobs, job_id_of, overdue_jobs
from ...txn.outcomes.call_metrics import HandlerName, RecentMetrics, to_wall
from ...txn.transaction import fetched
from ...values.slot_keys import unescaped
from .error_stats import NodeReport, faults, is_timer, report_of, urgent_errors
from .waiting_work import BAD, OK, WARN, Delay, late_jobs
lazy from ...executor.app import App
lazy from ...txn.cell import Cell
lazy from ...txn.machines.entity_state_machine import Machine

Json = dict[str, Any]

_FAR = ("suspect", "dead")
_UNREAD = "the store has not responded, so jobs, entities and pauses are not shown"
_SHARD_KEYS = ("shards", "commits", "cross_shard_commits")


def state_of(
    app: App,
    cluster: Mapping[str, Any],
    unready: str | None,
    others: Mapping[str, NodeReport | None] | None = None,
    build: str = "",
    hints: Reader | None = None,
    stored: bool = True,
) -> Json:
    """Return the node's whole status, except for the details of individual entities.

    `cluster` is the data of `/__soma/cluster`. `unready` is why the node is not ready, or None.
    `others` holds the reports of the other nodes. On a remote store, pass the same `hints` each
    time that this raises `NotFetched`, and leave out the `stored` data if it cannot be fetched.
    """
    hints = hints or app.engine.hints()
    received = {node: report for node, report in (others or {}).items() if report is not None}
    reports = {**received, str(cluster.get("node")): report_of(app, build, unready)}
    members = cluster.get("members", [])
    now = app.engine.clock()
    recent = app.call_metrics.recent()
    lifecycles = machine_summaries(app, starting=unready == "") if stored else []
    paused = _readable(_paused(app, hints)) if stored else []
    kinds = (True, False) if stored else ()
    failing = [*_readable(_failing_jobs(app, hints, dead)) for dead in kinds]
    actions = _readable(app.operator_actions.actions(hints)) if stored else []
    updates = _readable(app.node_events.steps(hints)) if stored else []
    migrations = [*app.migrations.status.values()] if app.migrations else []
    rules = [_with_rejections(app, rule) for rule in app.rules.summaries()] if app.rules else []
    attention = [
        *_lagging_nodes(members, received, now),
        *map(_failing_loop, app.loops.failing()),
        *_overdue(lifecycles),
        *failing,
        *map(_waiting, _readable(late_jobs(app, hints)) if stored else ()),
        *_node_delays(reports),
        *map(_data_warning, cluster.get("warnings", ())),
        *_errors(app, failing, reports, len(members) > 1),
        *([] if stored else [_waiting(Delay(BAD, _UNREAD, 0))]),
        *map(_pause_warning, paused),
        *(_failed_migration(one) for one in migrations if one["phase"] == "failed"),
        *(_violated_rule(one) for one in rules if one["state"] in ("violated", "unproved")),
    ]
    attention.sort(key=lambda item: (item["level"] != BAD, item["since"] or 0))
    seen_queues = (report.queues for report in reports.values())
    queues = sorted(set(app.operator_actions.queues()).union(*seen_queues))
    return {
        "program": app.spec.name,
        "version": app.spec.manifest.version,
        "node": cluster.get("node"),
        "time_zones": rules_version(),
        "now": now,
        "since": app.call_metrics.since,
        "verdict": _health_summary(cluster, unready, attention),
        "attention": attention,
        "deploy": app.deploy.status,
        "migrations": migrations,
        "rules": rules,
        "lifecycles": lifecycles,
        "calls": [_calls(app, name, seen) for name, seen in recent.items()],
        "paused": paused,
        "queues": [{"cell": cell, "what": what} for cell, what in queues],
        "stored": {"waiting": _pending_jobs(app, hints, failing) if stored else None},
        "phase": cluster.get("phase"),
        "leader": cluster.get("leader"),
        "nodes": [_node(member, reports.get(member["id"])) for member in members],
        **{key: cluster[key] for key in _SHARD_KEYS if key in cluster},
        "unheard": sorted((others or {}).keys() - received.keys()),
        "changes": _changes(updates, actions, reports),
    }


def _pending_jobs(app: App, hints: Reader, failing: list[Json]) -> int:
    dead = sum(alert["count"] for alert in failing if alert["stopped"])
    return max(0, count_jobs(app, hints) - dead)


async def read_briefly[T](app: App, read: Callable[[Reader], T]) -> T | None:
    """Return the result of `read`, or None if a remote store does not deliver its data soon.

    Metrics and the dashboard are needed most while the store is down.
    """
    with trio.move_on_after(limits.OVERVIEW_SECONDS), suppress(SomaError):
        return await fetched(read, app.engine.hints())
    return None


def machines_of(app: App) -> Iterator[tuple[Cell, Machine]]:
    """Yield the state machines of all running cells."""
    live = {cell.soma_path for cell in app.spec.live}
    for cell in app.cells.values():
        if cell.soma_path.partition(".")[0] in live:
            for machine in cell.soma_bound:
                yield cell, machine


def _readable[T](found: Iterable[T]) -> list[T]:
    """Return the items up to the first error. The dashboard must still load to report damage."""
    read = []
    with suppress(SomaError):
        for one in found:
            read.append(one)
    return read


def _failing_loop(failure: LoopFailure) -> Json:
    message = f"{failure.loop} keeps failing: {failure.error}"
    return {"kind": "loop", "level": BAD, "since": None, "count": failure.count, "message": message}


def _waiting(delay: Delay) -> Json:
    return {"kind": "waiting", "count": 1, **delay._asdict()}


def _node_delays(reports: Mapping[str, NodeReport]) -> Iterator[Json]:
    for node, report in reports.items():
        prefix = f"on {node}, " if len(reports) > 1 else ""
        for delay in report.delays:
            yield _waiting(delay._replace(message=prefix + delay.message))


def _failed_migration(status: Json) -> Json:
    return {"kind": "migration", "level": BAD, "since": None, "count": 1, "message": status["text"]}


def _with_rejections(app: App, rule: Json) -> Json:
    """Return the summary of a rule with the calls that it has rejected on this node."""
    text = rule["text"]
    for (name, broken), count in app.call_metrics.violations.items():
        if broken.title == rule["title"]:
            calls = f"{count:,} calls" if count > 1 else "1 call"
            verb = "bug: it has rolled back" if broken.is_bug else "it has rejected"
            text += f"; {verb} {calls} of {name.cell}.{name.handler}"
    return {**rule, "text": text}


def _violated_rule(rule: Json) -> Json:
    return _data_warning(f"{rule['title']}: {rule['text']}")


def _data_warning(message: str) -> Json:
    return {"kind": "rule", "level": WARN, "since": None, "count": 1, "message": message}


def _health_summary(cluster: Mapping[str, Any], unready: str | None, attention: list[Json]) -> Json:
    """Return a one-sentence summary of the node's health and its effect on callers."""
    members = cluster.get("members", [])
    away = [str(one["id"]) for one in members if one.get("status") in _FAR]
    whole = len(members)
    if unready is not None:
        why = unready or "it is starting"
        here = whole - len(away)
        also = f"; {here} of {whole} nodes are up" if whole > 1 else ""
        return {"level": BAD, "word": "Down", "text": f"This node is not serving: {why}{also}."}
    if away:
        names = " and ".join(away)
        text = f"{names} cannot be reached; the other {whole - len(away)} of {whole} serve."
        return {"level": WARN, "word": "Degraded", "text": text}
    if down := [shard["name"] for shard in cluster.get("shards", ()) if shard["problem"]]:
        text = f"Shard {' and '.join(down)} is unavailable; calls to other shards still work."
        return {"level": WARN, "word": "Degraded", "text": text}
    worst = sum(item["level"] == BAD for item in attention)
    if worst:
        things = "problem needs" if worst == 1 else "problems need"
        text = f"Serving requests; {worst} {things} attention."
        return {"level": WARN, "word": "Degraded", "text": text}
    nodes = f" All {whole} nodes are up." if whole > 1 else ""
    things = "thing is" if len(attention) == 1 else "things are"
    look = f" {len(attention)} {things} worth a look." if attention else ""
    return {"level": OK, "word": "Healthy", "text": f"Serving requests.{nodes}{look}"}


# --- state machines -------------------------------------------------------------------------------


def machine_summaries(app: App, starting: bool = False) -> list[Json]:
    """Return the statistics of all readable state machines.

    While the node is `starting`, those still loading are skipped, so that probes do not block.
    """
    found = []
    for cell, machine in machines_of(app):
        if not (starting and machine.entities.loading):
            with suppress(SomaError):
                found.append(_machine_summary(cell, machine, app.engine.clock()))
    return found


def _machine_summary(cell: Cell, machine: Machine, now: int) -> Json:
    decl, summaries = machine.decl, machine.entities.summaries()
    return {
        "cell": cell.soma_path,
        "name": decl.name,
        "initial": decl.initial,
        "total": sum(summary.number for summary in summaries.values()),
        "states": [_state(cell, machine, name, one, now) for name, one in summaries.items()],
        "arrows": [[transition.source, transition.target] for transition in decl.arrows],
        **({"workflow": True} if workflow_named(cell, decl.name) else {}),
    }


def _state(cell: Cell, machine: Machine, state: str, summary: StateSummary, now: int) -> Json:
    count, at_least, oldest, usual = summary
    found: Json = {"name": state, "count": count, "final": state in machine.decl.final}
    if at_least:
        found["at_least"] = True
    if oldest is None:
        return found
    found["oldest"] = {"id": unescaped(oldest[0]), "since": oldest[1]}
    after = [t.milliseconds + limits.LATE_LEAST_MS for t in cell.soma_timers if t.state == state]
    if usual is not None:
        found["usual"] = usual.median
        after.append(usual.late)
    if after:
        late = machine.entities.overdue(state, now - min(after))
        found["late"] = late.number
        found["late_ones"] = [{"id": unescaped(key), "since": since} for key, since in late.oldest]
        found["late_after"] = min(after)
    return found


def _overdue(lifecycles: list[Json]) -> Iterator[Json]:
    for machine in lifecycles:
        for state in machine["states"]:
            if state.get("late"):
                yield {
                    "kind": "stuck",
                    "level": BAD,
                    "cell": machine["cell"],
                    "lifecycle": machine["name"],
                    "state": state["name"],
                    "count": state["late"],
                    "at_least": state["late"] >= limits.LATE_COUNTED,
                    "usual": state.get("usual"),
                    "since": state["late_ones"][0]["since"] + state["late_after"],
                    "entities": state["late_ones"],
                }


# --- calls ---------------------------------------------------------------------------------------


def _calls(app: App, name: HandlerName, seen: RecentMetrics) -> Json:
    tally = app.call_metrics.handlers[name]
    return {
        **name._asdict(),
        **seen._asdict(),
        "timer": is_timer(app, name),
        "total": tally.calls,
        "last": to_wall(tally.last),
        "reruns": app.call_metrics.reruns[name],
        "conflicts": {
            slot: n for (of, slot), n in app.call_metrics.conflicts.items() if of == name
        },
    }


def _errors(
    app: App, failing: list[Json], reports: Mapping[str, NodeReport], many: bool
) -> Iterator[Json]:
    """Yield alerts for errors by handler and line, naming the nodes if there are `many`."""
    for one, nodes in urgent_errors(reports):
        jobs = [job for job in failing if (job["cell"], job["handler"]) == (one.cell, one.handler)]
        for job in jobs:  # already reported, but without a location
            job.update(at=one.at, callers=list(one.callers), last=one.last)
            if one.message.startswith(job["message"]):  # no job stores the text of an exception
                job["message"] = one.message
        if not jobs:
            yield {
                "kind": "timer" if one.timer else "errors",
                "level": WARN if one.refusal and not one.timer else BAD,
                "cell": one.cell,
                "handler": one.handler,
                "route": _route_of(app, one.cell, one.handler),
                "at": one.at,
                "callers": list(one.callers),
                "message": one.message,
                "count": one.number,
                "since": one.since,
                "last": one.last,
                "nodes": nodes if many else [],
            }


def _route_of(app: App, cell: str, handler: str) -> str | None:
    info = app.cells[cell].soma_handlers.get(handler) if cell in app.cells else None
    return f"{info.route.method} {info.route.path}" if info and info.route else None


def _failing_jobs(app: App, hints: Reader, stopped: bool) -> Iterator[Json]:
    """Yield alerts for dead-lettered jobs, or else for those that are retried or cannot run."""
    for owner, table in app.outboxes.items():
        failed = failed_jobs(hints, table, stopped)
        stranded = [] if stopped else _stranded_jobs(app, hints, table)
        groups: dict[tuple[str, str], list[tuple[Any, Mapping[str, Any]]]] = {}
        for key, entry in sorted(failed.rows + stranded, key=lambda row: row[1].value["made"]):
            row = entry.value
            groups.setdefault((row["cell"], row["handler"]), []).append((key, row))
        for (cell, handler), rows in groups.items():
            newest, message = rows[-1][0], rows[-1][1]["error"]
            if newest not in dict(stranded):  # whose message only says what this version lacks
                message = shown_error(table, message)
            own_failures = (row for _, row in rows if not row.get("endpoint_failed"))
            is_urgent = any(stopped or row["tried"] >= limits.LOOP_FAILURES for row in own_failures)
            yield {
                "kind": "call",
                "level": BAD if is_urgent else WARN,
                "cell": cell,
                "handler": handler,
                "stored_by": owner.soma_path,
                "stopped": stopped,
                "count": len(rows),
                **({} if failed.complete else {"at_least": True}),
                "message": message,
                "since": min(row["made"] for _, row in rows),
                "calls": [_failing_job(app, *item) for item in rows[: limits.LATE_SHOWN]],
            }


def _failing_job(app: App, key: Any, row: Mapping[str, Any]) -> Json:
    summary = {"key": job_id_of(key), "tried": row["tried"], "made": row["made"]}
    with suppress(SomaError):  # a later version may have written it
        if owner := run_of(app, job := decode_job(row)):
            summary |= {"run": owner.run, "queue": pause_switch(app, job)}
    return summary


def _stranded_jobs(app: App, hints: Reader, table: TableHandle) -> list[Item]:
    """Return overdue jobs that this version of the program cannot run, with that as their error."""
    found: list[Item] = []
    # Rounded, because a remote read is repeated after its fetch and must then be the same query.
    before = app.engine.clock() // 10_000 * 10_000 - limits.STRANDED_MS
    for key, entry in overdue_jobs(hints, table, before):
        if missing := missing_for(app, decode_job(entry.value)):
            found.append((key, TableEntry({**entry.value, "error": missing})))
    return found


def count_jobs(app: App, hints: Reader) -> int:
    """Return the number of jobs, including those in the dead-letter queue."""
    count = 0
    for table in app.outboxes.values():
        with suppress(SomaError):
            count += hints.count(table) if table.remote else hints.estimate(table)
    return count


def count_dead_letters(app: App, hints: Reader | None = None) -> int:
    """Return the number of jobs in the dead-letter queue, up to a limit for each cell."""
    alerts = _failing_jobs(app, hints or app.engine.hints(), stopped=True)
    return sum(item["count"] for item in _readable(alerts))


def _paused(app: App, hints: Reader) -> Iterator[Json]:
    """Yield the timers and queues that an operator has paused."""
    actions = app.operator_actions.actions(hints)
    last = {(one.cell, one.kind, one.what): one.step for one in actions if one.step.state == PAUSED}
    for (cell, kind, what), step in sorted(last.items()):
        if app.operator_actions.is_paused(app.cells[cell], kind, what, hints):
            yield {"cell": cell, "kind": kind, "what": what, "by": step.by, "since": step.at}


def _pause_warning(paused: Json) -> Json:
    """Return an alert for a pause, since pauses persist and are easily forgotten."""
    return {**paused, "kind": "paused", "of": paused["kind"], "level": WARN}


# --- nodes and events -----------------------------------------------------------------------------


def _node(member: Json, report: NodeReport | None) -> Json:
    if report is None:
        return member
    return {**member, "build": report.build, "time_zones": report.time_zones}


def _lagging_nodes(
    members: list[Json], received: Mapping[str, NodeReport], now: int
) -> Iterator[Json]:
    for member in members:
        report = received.get(member["id"])
        why = None if report is None else report.unready
        lag = member.get("lag_ms") or 0
        away = member.get("status") in _FAR
        if away or why or lag > limits.LAG_SHOWN_MS:
            yield {
                "kind": "node",
                "level": BAD if away else WARN,
                "node": member["id"],
                "status": member["status"],
                "unready": why or None,
                "count": member.get("outbox") or 0,
                "since": now - lag if lag else member.get("last_sync"),
            }


def _changes(
    steps: list[HistoryRecord], actions: list[OperatorAction], reports: Mapping[str, NodeReport]
) -> list[Json]:
    """Return node events, operator actions and each error's first occurrence, newest first."""
    found: list[Json] = [{"at": step.at, "what": step.state} for step in steps]
    for action in actions:
        step, what = action.step, f"{action.kind} {action.cell}: {action.what}"
        found.append({"at": step.at, "what": f"{what} {step.state} by {step.by or 'an operator'}"})
    for one in faults(reports):
        what = f"{one.cell}.{one.handler} began to fail: {one.message}"
        found.append({"at": one.since, "what": what})
    found.sort(key=lambda item: -item["at"])
    return found[: limits.CHANGES_SHOWN]


def deploy_status(app: App) -> dict[str, Any]:
    """Return the state of the deploy, with a line for each migration or validation that remains."""
    migrations = app.migrations.status.values() if app.migrations else ()
    work = [f"migration {step['number']} of {step['cell']}: {step['text']}" for step in migrations]
    if app.rules:
        for rule in app.rules.summaries():
            if rule["state"] == "validating" and app.deploy.is_open:
                work.append(f"{rule['title']}: stored rows are validated after completion")
            elif rule["state"] in ("validating", "violated"):
                work.append(f"{rule['title']}: {rule['text']}")
    return {**app.deploy.status, "work": work}
