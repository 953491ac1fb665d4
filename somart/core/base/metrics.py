"""Metrics as plain data, which any layer may produce. `operations/prometheus.py` formats them."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

COUNTER, GAUGE, HISTOGRAM = "counter", "gauge", "histogram"


class MetricSample(NamedTuple):
    """A value and its labels. `ending` is the suffix of its name (`_total`, `_bucket`)."""

    value: float
    labels: Mapping[str, str] = frozendict()
    ending: str = ""


class MetricFamily(NamedTuple):
    """The samples of one metric. The name ends with its unit and excludes `_total`."""

    name: str
    kind: str
    help: str
    samples: Iterable[MetricSample]


def counter_by(label: str, name: str, text: str, counts: Mapping[str, int]) -> MetricFamily:
    """Return a counter with one label."""
    samples = [MetricSample(count, {label: value}, "_total") for value, count in counts.items()]
    return MetricFamily(name, COUNTER, text, samples)
