"""A node's metrics in the Prometheus (0.0.4) and OpenMetrics text formats.

The number of series is bounded by the program's handlers and states, because no label comes from a
caller. The call counts come from `txn/outcomes/call_metrics.py`.
"""

import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from ..base import system
from ..base.byte_budget import ByteBudget
from ..base.metrics import COUNTER, GAUGE, HISTOGRAM, MetricFamily, MetricSample, counter_by
from ..http.messages.message import Response
from ..model.retry_policy import DONE, FAILED
from ..model.step_labels import handler_label
from ..model.workflow_spec import is_generated
from ..txn.outcomes.call_metrics import BOUNDS, HandlerMetrics, HandlerName
from .last_backup import last_backup_time
from .status.node_overview import (
    count_dead_letters,
    count_jobs,
    machine_summaries,
    read_briefly,
)
from .waiting_metrics import call_age_metrics, job_handlers, job_metrics, timer_metrics
lazy from ..executor.app import App
lazy from ..executor.call_queue import CallQueue
lazy from ..storage.interface import Reader

TEXT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
OPEN_TYPE = "application/openmetrics-text; version=1.0.0; charset=utf-8"
_started = [time.time()]
"""When this process began. A forked worker adds its own time."""
system.after_fork(lambda: _started.append(time.time()))


async def metrics(app: App, ready: bool, status: Mapping[str, Any]) -> list[MetricFamily]:
    """Return all metrics of a node. `status` is the data of `/__soma/cluster`."""
    stored = None
    if ready:  # otherwise the tables may not be loaded yet
        stored = await read_briefly(app, partial(_stored_data, app))
    return [
        MetricFamily(
            "soma_ready", GAUGE, "Whether this node is ready for requests.", [MetricSample(ready)]
        ),
        *_machinery(app),
        *_calls(tallies := _tallies(app)),
        *_contention(app, tallies),
        *_rules(app),
        *call_age_metrics(app),
        *timer_metrics(app),
        *(stored or ()),
        *_cluster(status),
        *_process(),
    ]


def _machinery(app: App) -> Iterator[MetricFamily]:
    """Yield the faults with which a node stays ready, because it can still serve reads."""
    text = "Whether this node's disk rejects writes."
    yield MetricFamily("soma_disk_full", GAUGE, text, [MetricSample(app.engine.is_disk_full())])
    text = "Background loops of this node that keep failing."
    yield MetricFamily("soma_failing_loops", GAUGE, text, [MetricSample(len(app.loops.failing()))])
    if app.migrations is not None:
        text = "Migrations that have stopped at a row or a rule."
        stopped = sum(status["phase"] == "failed" for status in app.migrations.status.values())
        yield MetricFamily("soma_stopped_migrations", GAUGE, text, [MetricSample(stopped)])
    if (backed_up := last_backup_time(app)) is not None:
        name = "soma_last_backup_timestamp_seconds"
        text = "When the last backup of this node was complete, or 0."
        yield MetricFamily(name, GAUGE, text, [MetricSample(backed_up)])


def _stored_data(app: App, hints: Reader) -> list[MetricFamily]:
    return [*_entities(app), *_jobs(app, hints), *job_metrics(app, hints)]


def _tallies(app: App) -> dict[HandlerName, HandlerMetrics]:
    """Return the counts of all calls, with zeros for each that has not been made yet.

    Prometheus sees no rise in a series whose first sample is 1.
    """
    tallies = dict(app.call_metrics.handlers)
    labels = {(cell, handler_label(handler)) for cell, handler in tallies}
    unused = HandlerMetrics(app.call_metrics.since)
    for name in _entry_points(app):
        if (label := (name.cell, handler_label(name.handler))) not in labels:
            labels.add(label)
            tallies[name] = unused
    return tallies


def _entry_points(app: App) -> Iterator[HandlerName]:
    """Yield the timers, and the handlers that a client or a job may call."""
    jobs = {f"{cell}.{handler}" for cell, handler in job_handlers(app)}
    for path, cell in app.cells.items():
        yield from (HandlerName(path, timer.title) for timer in cell.soma_timers)
        for name, info in cell.soma_handlers.items():
            job = info.was or f"{path}.{name.removesuffix(DONE).removesuffix(FAILED)}"
            is_private = info.inner or name.startswith("_") or is_generated(name)
            if not is_private or job in jobs:
                yield HandlerName(path, name)


def _calls(tallies: Mapping[HandlerName, HandlerMetrics]) -> Iterator[MetricFamily]:
    named = [(name._asdict(), tally) for name, tally in tallies.items()]
    yield MetricFamily(
        "soma_calls",
        COUNTER,
        "Finished calls, including timers and jobs: ok, rejected by the program, or failed.",
        [
            MetricSample(count, {**labels, "result": result}, "_total")
            for labels, tally in named
            for result, count in (
                ("ok", tally.calls - tally.refused - tally.failed),
                ("refused", tally.refused),
                ("failed", tally.failed),
            )
        ],
    )
    yield MetricFamily(
        "soma_call_duration_seconds",
        HISTOGRAM,
        "Time from the call to its durable commit.",
        [*_histogram(labels, tally.buckets, tally.seconds) for labels, tally in named],
    )
    rows = [MetricSample(tally.rows_read, labels, "_total") for labels, tally in named]
    yield MetricFamily("soma_rows_read", COUNTER, "Rows, keys and counts read by calls.", rows)
    trips = [MetricSample(tally.round_trips, labels, "_total") for labels, tally in named]
    yield MetricFamily("soma_round_trips", COUNTER, "Waits of calls for remote reads.", trips)


def _contention(app: App, names: Iterable[HandlerName]) -> Iterator[MetricFamily]:
    counted = app.call_metrics
    reruns = [MetricSample(counted.reruns[name], name._asdict(), "_total") for name in names]
    yield MetricFamily("soma_reruns", COUNTER, "Runs of a handler that had to be repeated.", reruns)
    conflicts = [
        MetricSample(count, {**name._asdict(), "slot": slot}, "_total")
        for (name, slot), count in counted.conflicts.items()
    ]
    text = "Runs that conflicted with another transaction, by the slot of the conflict."
    yield MetricFamily("soma_conflicts", COUNTER, text, conflicts)


def _rules(app: App) -> Iterator[MetricFamily]:
    violations = []
    for (name, rule), count in app.call_metrics.violations.items():
        kind = "bug" if rule.is_bug else "enforced"
        labels = {**name._asdict(), "rule": rule.title, "kind": kind}
        violations.append(MetricSample(count, labels, "_total"))
    text = "Calls that a rule has rolled back. That is a bug unless the rule is enforced."
    yield MetricFamily("soma_rule_violations", COUNTER, text, violations)
    rows: Counter[str] = Counter()  # two cells may have rules with the same title
    if app.rules:
        for constraint, status in app.rules.status.items():
            rows[constraint.title] += status.violations
    stored = [MetricSample(count, {"rule": title}) for title, count in rows.items() if count]
    text = "Stored rows that violate a rule or another constraint."
    yield MetricFamily("soma_rule_violating_rows", GAUGE, text, stored)


def queue_metrics(queue: CallQueue, budget: ByteBudget) -> Iterator[MetricFamily]:
    """Yield the metrics of load shedding."""
    for state, count in (("running", queue.running), ("queued", queue.queued)):
        text = f"Calls of clients that are {state}."
        yield MetricFamily(f"soma_{state}_calls", GAUGE, text, [MetricSample(count)])
    text = "Bytes of bodies, responses and events in memory."
    yield MetricFamily("soma_buffered_bytes", GAUGE, text, [MetricSample(budget.used)])
    rejected = {**queue.rejected, "memory": budget.refusals}
    yield counter_by("reason", "soma_shed_calls", "Calls rejected under load.", rejected)


def _histogram(labels: dict[str, str], buckets: list[int], total: float) -> Iterator[MetricSample]:
    below = 0
    for bound, count in zip((*map(str, BOUNDS), "+Inf"), buckets, strict=True):
        below += count
        yield MetricSample(below, {**labels, "le": bound}, "_bucket")
    yield MetricSample(below, labels, "_count")
    yield MetricSample(total, labels, "_sum")


def _entities(app: App) -> Iterator[MetricFamily]:
    states = [
        ({"cell": machine["cell"], "lifecycle": machine["name"], "state": state["name"]}, state)
        for machine in machine_summaries(app)
        for state in machine["states"]
    ]
    if states:
        counted = [MetricSample(state["count"], labels) for labels, state in states]
        yield MetricFamily(
            "soma_entities", GAUGE, "Entities in each state of a state machine.", counted
        )
        late = [
            MetricSample(one.get("late", 0), labels) for labels, one in states if not one["final"]
        ]
        yield MetricFamily(
            "soma_late_entities", GAUGE, "Entities in a state for longer than usual.", late
        )


def _jobs(app: App, hints: Reader) -> Iterator[MetricFamily]:
    if app.outboxes:
        stopped = count_dead_letters(app, hints)
        counts = {"waiting": count_jobs(app, hints) - stopped, "stopped": stopped}
        samples = [MetricSample(count, {"state": state}) for state, count in counts.items()]
        text = "Jobs that are pending or in the dead-letter queue."
        yield MetricFamily("soma_stored_calls", GAUGE, text, samples)


def _cluster(status: Mapping[str, Any]) -> Iterator[MetricFamily]:
    members: list[Mapping[str, Any]] = status.get("members") or []
    states = dict.fromkeys(("alive", "suspect", "dead", "left"), 0)
    for member in members:
        states[member["status"]] = states.get(member["status"], 0) + 1
    yield MetricFamily(
        "soma_members",
        GAUGE,
        "Members of the cluster as this node sees them.",
        [MetricSample(count, {"status": state}) for state, count in states.items()],
    )
    leads = status.get("leader") == status.get("node")
    yield MetricFamily(
        "soma_leader", GAUGE, "Whether this node is the leader.", [MetricSample(leads)]
    )
    unsent = status.get("outbox") or 0
    text = "Commits of this node that some member has not acknowledged."
    yield MetricFamily("soma_unsent_commits", GAUGE, text, [MetricSample(unsent)])
    consensus = status.get("consensus")
    if consensus:
        text = "The revision of strong memory, which is lower on lagging nodes."
        yield MetricFamily("soma_revision", GAUGE, text, [MetricSample(consensus["revision"])])
    if "shards" in status:
        yield from _shards(status)


def _shards(status: Mapping[str, Any]) -> Iterator[MetricFamily]:
    up = [MetricSample(not one["problem"], {"shard": one["name"]}) for one in status["shards"]]
    yield MetricFamily("soma_shard_up", GAUGE, "Whether this node reaches a database.", up)
    rows = [MetricSample(one["rows"], {"shard": one["name"]}) for one in status["shards"]]
    yield MetricFamily("soma_shard_rows", GAUGE, "Rows of sharded slots in a database.", rows)
    for key, text in (
        ("commits", "Transactions of this node that wrote to a database."),
        ("cross_shard_commits", "Transactions of this node that used several databases."),
    ):
        yield MetricFamily(f"soma_{key}", COUNTER, text, [MetricSample(status[key], {}, "_total")])


def _process() -> Iterator[MetricFamily]:
    """Yield the standard `process_*` metrics."""
    seconds = time.process_time()
    yield MetricFamily(
        "process_cpu_seconds", COUNTER, "CPU time.", [MetricSample(seconds, {}, "_total")]
    )
    text = "Start time of the process, in Unix seconds."
    yield MetricFamily("process_start_time_seconds", GAUGE, text, [MetricSample(_started[-1])])
    for name, text, value in (
        ("process_resident_memory_bytes", "Memory in use.", system.resident_bytes()),
        ("process_open_fds", "Open files and connections.", system.open_files()),
    ):
        if value is not None:
            yield MetricFamily(name, GAUGE, text, [MetricSample(value)])


# --- text formats ---------------------------------------------------------------------------------


def metrics_response(families: Iterable[MetricFamily], accept: str) -> Response:
    """Return the metrics as OpenMetrics if `accept` allows it, otherwise in Prometheus format."""
    open_metrics = "application/openmetrics-text" in accept
    text = exposition(families, open_metrics)
    return Response(200, text.encode(), OPEN_TYPE if open_metrics else TEXT_TYPE)


def exposition(families: Iterable[MetricFamily], open_metrics: bool) -> str:
    """Format the metrics. The two formats differ only in counter names and the `# EOF` line."""
    lines = []
    for family in families:
        counts = family.kind == COUNTER and not open_metrics
        name = f"{family.name}_total" if counts else family.name
        lines.append(f"# HELP {name} {family.help}")
        lines.append(f"# TYPE {name} {family.kind}")
        for sample in family.samples:
            labels = ",".join(
                f'{key}="{_quoted(handler_label(text))}"' for key, text in sample.labels.items()
            )
            shown = f"{{{labels}}}" if labels else ""
            lines.append(f"{family.name}{sample.ending}{shown} {_number(sample.value)}")
    if open_metrics:
        lines.append("# EOF")
    return "\n".join(lines) + "\n"


def _quoted(text: str) -> str:
    return text.replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\"")


def _number(value: float) -> str:
    return str(int(value)) if value == int(value) and abs(value) < 1e15 else repr(float(value))
