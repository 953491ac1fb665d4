"""Timing helpers and the result table that the benchmarks share."""

import statistics
import sys
import time
from collections.abc import Callable, Iterable
from typing import NamedTuple


class Figure(NamedTuple):
    """One measured value: a ratio unless `unit` says otherwise."""

    name: str
    value: float
    unit: str = "x"
    detail: str = ""


def cpu_milliseconds(work: Callable[[], object]) -> float:
    """Return the CPU time of `work`, which excludes other processes on the machine."""
    begin = time.process_time()
    work()
    return (time.process_time() - begin) * 1000


def median_of(work: Callable[[], object], rounds: int) -> float:
    """Return the median CPU time in milliseconds."""
    return statistics.median(cpu_milliseconds(work) for _ in range(rounds))


def print_table(figures: Iterable[Figure]) -> None:
    """Print one line per figure."""
    lines = [f"{'':46}{'measured':>12}"]
    for figure in figures:
        measured = f"{figure.value:.2f} {figure.unit}"
        detail = f"  ({figure.detail})" if figure.detail else ""
        lines.append(f"{figure.name:46}{measured:>12}{detail}")
    sys.stdout.write("\n".join(lines) + "\n")
    sys.stdout.flush()
