"""Export of traces and metrics through the OpenTelemetry SDK (the `otel` extra).

It is enabled when the standard environment variables name a collector. The metrics are those of
`/__soma/metrics`; nothing is counted separately.
"""

import math
import os
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any

lazy import requests
lazy import trio
lazy from opentelemetry import trace
lazy from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
lazy from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
lazy from opentelemetry.sdk.metrics import export
lazy from opentelemetry.sdk.metrics.export import (
    HistogramDataPoint,
    MetricsData,
    ResourceMetrics,
    ScopeMetrics,
)
lazy from opentelemetry.sdk.resources import OTELResourceDetector, Resource
lazy from opentelemetry.sdk.trace import TracerProvider
lazy from opentelemetry.sdk.trace.export import BatchSpanProcessor
lazy from opentelemetry.sdk.util.instrumentation import InstrumentationScope
lazy from opentelemetry.trace import (
    INVALID_SPAN_CONTEXT,
    SpanContext,
    Status,
    StatusCode,
    TraceFlags,
    TraceState,
)
lazy from opentelemetry.trace import Span as SdkSpan

from ..base.log_escaping import printable
from ..base.metrics import COUNTER, GAUGE, MetricFamily, MetricSample
from ..base.tls_clients import client_context
from ..context import trace_context
from ..context.trace_context import SpanRecorder, TraceContext, TraceSpan
from ..txn.outcomes.call_metrics import BOUNDS
lazy from ..base.worker_threads import Work, in_thread
lazy from ..txn.program import ProgramSpec

_INTERVAL_MS = 60_000
_LAST_SECONDS = 5.0
_SCOPE = "soma"
_MISSING = "warning: OpenTelemetry is configured, but its SDK is not installed (the extra `otel`)"
_UNITS = {"seconds": "s", "bytes": "By"}
"""By the last word of a metric's name. Others have none: Prometheus takes "1" for a ratio."""

_POSITIVE = r"(?=.*[1-9])[0-9]{1,15}"
_SUPPORTED = {
    "(TRACES|METRICS)_EXPORTER": "otlp|none",
    "EXPORTER_OTLP_(TRACES_|METRICS_)?PROTOCOL": "http/protobuf",
    "EXPORTER_OTLP_(TRACES_|METRICS_)?COMPRESSION": "gzip|deflate|none",
    "EXPORTER_OTLP_(TRACES_|METRICS_)?TIMEOUT": r"[0-9]+(\.[0-9]+)?",
    "EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE": "cumulative",
    "(BSP|METRIC_EXPORT)_.+": _POSITIVE,
    ".+_LIMIT": "[0-9]{1,15}",
    "PROPAGATORS": "(.+,)?tracecontext(,.+)?",
}
"""Patterns of variables after `OTEL_`, and of their values."""


def telemetry_of(spec: ProgramSpec, node: str, log: Callable[[str], None]) -> Telemetry | None:
    """Return the node's exporter, or None if export is not configured or not possible."""
    if not any(map(_is_exported, ("TRACES", "METRICS"))):
        return None
    _unset_unsupported(log)
    try:
        return Telemetry(spec.name, spec.manifest.version, node, log)
    except ImportError:
        log(_MISSING)
    except ValueError as error:
        log(f"warning: OpenTelemetry is off: {printable(str(error))}")
    return None


def _is_exported(signal: str) -> bool:
    """Return whether the environment asks for the export of "TRACES" or "METRICS"."""
    exporter = os.environ.get(f"OTEL_{signal}_EXPORTER", "").strip().lower()
    if exporter == "none" or os.environ.get("OTEL_SDK_DISABLED", "").lower() == "true":
        return False
    endpoints = (f"OTEL_EXPORTER_OTLP_{part}ENDPOINT" for part in ("", f"{signal}_"))
    return "otlp" in exporter or any(map(os.environ.get, endpoints))


def _unset_unsupported(log: Callable[[str], None]) -> None:
    """Treat invalid values as unset, as the standard says. The SDK would fail on some."""
    for name, value in list(os.environ.items()):
        for names, values in _SUPPORTED.items():
            if re.fullmatch(f"OTEL_{names}", name) and not re.fullmatch(values, value.lower()):
                if value:
                    log(f"warning: {name}={printable(value)} is not supported, and is ignored")
                if not (name.endswith("_EXPORTER") and "otlp" in value):
                    del os.environ[name]
                break


def _session() -> requests.Session:
    """Return an exporter's HTTP client, which would otherwise make its own TLS context."""

    class Adapter(requests.adapters.HTTPAdapter):
        def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
            host, pool = super().build_connection_pool_key_attributes(*args, **kwargs)
            return host, {**pool, "ssl_context": context}

    context = client_context()
    session = requests.Session()
    session.mount("https://", Adapter())
    return session


class Telemetry(SpanRecorder):
    """Exports a node's traces and metrics to a collector. Raises ImportError without the SDK."""

    def __init__(self, service: str, version: str, node: str, log: Callable[[str], None]) -> None:
        self._log = log
        own = {"service.name": service, "service.version": version, "service.instance.id": node}
        self._resource = Resource.create(own).merge(OTELResourceDetector().detect())
        self._provider = TracerProvider(resource=self._resource, shutdown_on_exit=False)
        self._provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(session=_session())))
        self._tracer = self._provider.get_tracer(_SCOPE, version)
        self._metrics = OTLPMetricExporter(session=_session())
        self._began = time.time_ns()

    def begin(self, kind: str, parent: TraceContext | None) -> TraceSpan:
        """Start a span."""
        context = trace.set_span_in_context(trace.NonRecordingSpan(_context(parent)))
        span = self._tracer.start_span(kind, context, trace.SpanKind[kind.upper()])
        return _RecordedSpan(span, parent.state if parent else "")

    async def run(self, families: Callable[[], Awaitable[list[MetricFamily]]]) -> None:
        """Export metrics periodically until cancelled, then flush with a short timeout.

        The interval is one minute unless the environment overrides it.
        """
        trace_context.recorder = self if _is_exported("TRACES") else None
        seconds = int(os.environ.get("OTEL_METRIC_EXPORT_INTERVAL", _INTERVAL_MS)) / 1000
        try:
            while True:
                await trio.sleep(seconds if _is_exported("METRICS") else math.inf)
                await self._send(self._metrics.export, await families())
        finally:
            trace_context.recorder = None
            with trio.CancelScope(shield=True, deadline=trio.current_time() + _LAST_SECONDS):
                await self._send(self._close, await families())

    async def _send(self, take: Callable[[Any], object], families: Iterable[MetricFamily]) -> None:
        """Export in a worker thread. Errors are only logged, so that they cannot stop the node."""
        try:
            data = self._data(families)
            await in_thread(Work.TELEMETRY, take, data, abandon_on_cancel=True)
        except Exception as error:
            self._log(f"warning: OpenTelemetry: {printable(str(error))}")

    def _close(self, data: Any) -> None:
        self._provider.shutdown()
        if _is_exported("METRICS"):
            self._metrics.export(data)
        self._metrics.shutdown()

    def _data(self, families: Iterable[MetricFamily]) -> Any:
        now = time.time_ns()
        found = [_metric(family, self._began, now) for family in families]
        scope = ScopeMetrics(InstrumentationScope(_SCOPE), found, "")
        return MetricsData([ResourceMetrics(self._resource, [scope], "")])


class _RecordedSpan(TraceSpan):
    def __init__(self, span: SdkSpan, state: str) -> None:
        self._span = span
        context = span.get_span_context()
        ids = f"{context.trace_id:032x}", f"{context.span_id:016x}"
        self.trace = TraceContext(*ids, context.trace_flags.sampled, state)

    def add_exception(self, kind: str, message: str, stack_trace: str) -> None:
        attributes = {"type": kind, "message": message, "stacktrace": stack_trace}
        self._span.add_event("exception", {f"exception.{k}": v for k, v in attributes.items()})

    def end(self, name: str, attributes: Mapping[str, Any], error: str | None = None) -> None:
        self._span.update_name(name)
        for name, value in attributes.items():
            if value is not None:
                self._span.set_attribute(name, value)
        if attributes.get(trace_context.ERROR_TYPE):
            self._span.set_status(Status(StatusCode.ERROR, error or None))
        self._span.end()


def _context(parent: TraceContext | None) -> Any:
    if parent is None:
        return INVALID_SPAN_CONTEXT
    flags = TraceFlags(TraceFlags.SAMPLED if parent.sampled else TraceFlags.DEFAULT)
    state = TraceState.from_header([parent.state] if parent.state else [])
    return SpanContext(int(parent.id, 16), int(parent.span, 16), True, flags, state)


def _metric(family: MetricFamily, began: int, now: int) -> Any:
    unit = _UNITS.get(family.name.rpartition("_")[2], "")
    if family.kind in (COUNTER, GAUGE):
        points = [
            export.NumberDataPoint(dict(one.labels), began, now, +one.value)  # bool to int
            for one in family.samples
        ]
        if family.kind == GAUGE:
            return export.Metric(family.name, family.help, unit, export.Gauge(points))
        total = export.Sum(points, export.AggregationTemporality.CUMULATIVE, is_monotonic=True)
        return export.Metric(family.name, family.help, unit, total)
    histogram = export.Histogram(
        [_histogram(samples, began, now) for samples in _groups(family.samples)],
        export.AggregationTemporality.CUMULATIVE,
    )
    return export.Metric(family.name, family.help, unit, histogram)


def _groups(samples: Iterable[MetricSample]) -> Iterable[list[MetricSample]]:
    """Split the samples into histograms, each of which ends with its `_sum`."""
    group: list[MetricSample] = []
    for sample in samples:
        group.append(sample)
        if sample.ending == "_sum":
            yield group
            group = []


def _histogram(samples: list[MetricSample], began: int, now: int) -> Any:
    below = [int(one.value) for one in samples if one.ending == "_bucket"]
    counts = [after - before for before, after in zip([0, *below], below, strict=False)]
    labels = dict(samples[-1].labels)
    return HistogramDataPoint(
        labels, began, now, below[-1], samples[-1].value, counts, list(BOUNDS), None, None
    )
