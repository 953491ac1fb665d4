"""A serializability checker that looks for cycles in the dependency graph of transactions.

It follows Kingsbury and Alvaro, Elle: Inferring Isolation Anomalies from Experimental Observations
(2020), and Adya (1999). A transaction is `("transact", steps)`, and its result has one item per
step. There are two workloads:

* Lists: `("append", key, element)`, and `("r", key)`, which returns the whole list.
* Registers: `("w", key, value)` and `("r", key)`. Each value is written to a key at most once, and
  a transaction reads a key before writing it, as a bank transfer does. The reads therefore reveal
  the version order.

A transaction with an unknown outcome counts as committed once one of its writes has been read. Its
result may include its reads; if not, the register's version order has a gap there.

The edges are ww, wr and rw dependencies, and rt where one transaction ended before another began. A
history is serializable if there is no cycle without rt edges, and strictly serializable if there is
no cycle at all.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from somart.sim.history_file import FAIL, OK, HistoryCall, HistoryError, deadlines
from tests.system.simulation.graph_cycles import shortest_cycle, strong_components

WW, WR, RW, REAL_TIME = "ww", "wr", "rw", "rt"
Edges = dict[int, dict[int, str]]
_ORDER = (WW, WR, REAL_TIME, RW)


@dataclass(frozen=True, slots=True)
class Anomaly:
    """An isolation anomaly: its name (after Adya), a description and the transactions involved."""

    name: str
    text: str
    cycle: tuple[HistoryCall, ...] = ()

    def __str__(self) -> str:
        return "\n".join([f"{self.name}: {self.text}", *(f"  {call}" for call in self.cycle)])


@dataclass(slots=True)
class _Observations:
    """The writers, readers and order of each key's versions."""

    calls: Sequence[HistoryCall]
    happened: set[int] = field(default_factory=set)
    writers: dict[tuple[Any, Any], int] = field(default_factory=dict)
    aborted: dict[tuple[Any, Any], int] = field(default_factory=dict)
    middle: set[tuple[Any, Any]] = field(default_factory=set)
    """Intermediate versions, which their own transaction overwrote."""
    order: dict[Any, list[Any]] = field(default_factory=lambda: defaultdict(list))
    readers: dict[tuple[Any, Any], list[int]] = field(default_factory=lambda: defaultdict(list))
    found: list[Anomaly] = field(default_factory=list)

    def anomaly(self, name: str, text: str, *numbers: int) -> None:
        self.found.append(Anomaly(name, text, tuple(self.calls[n] for n in numbers)))


def check_appends(calls: Iterable[HistoryCall], real_time: bool = True) -> list[Anomaly]:
    """Return the anomalies observed in list transactions; `real_time` checks strictness too."""
    evidence = _collect(tuple(calls), "append")
    _list_orders(evidence)
    _aborted_and_intermediate_reads(evidence)
    return evidence.found + _cycles(evidence, real_time)


def check_registers(
    calls: Iterable[HistoryCall], initial: Any = None, real_time: bool = True
) -> list[Anomaly]:
    """Return the anomalies in register transactions that read each key before writing it."""
    evidence = _collect(tuple(calls), "w")
    _register_orders(evidence, initial)
    _aborted_and_intermediate_reads(evidence)
    return evidence.found + _cycles(evidence, real_time)


# --- Observations ---------------------------------------------------------------------------------


def _collect(calls: tuple[HistoryCall, ...], write: str) -> _Observations:
    evidence = _Observations(calls)
    for number, call in enumerate(calls):
        if call.operation[0] != "transact":
            raise HistoryError(f"not a transaction: {call}")
        last: dict[Any, Any] = {}
        for step in call.operation[1]:
            if step[0] not in (write, "r"):
                raise HistoryError(f"no such step: {step[0]}")
            if step[0] == write:
                _, key, value = step
                known = evidence.aborted if call.outcome == FAIL else evidence.writers
                if known.setdefault((key, value), number) != number:
                    raise HistoryError(f"{value!r} is written to {key!r} twice")
                if key in last:
                    evidence.middle.add((key, last[key]))
                last[key] = value
    _infer_committed(evidence)
    return evidence


def _infer_committed(evidence: _Observations) -> None:
    fresh = [number for number, call in enumerate(evidence.calls) if call.outcome == OK]
    while fresh:
        evidence.happened.update(fresh)
        seen: set[int] = set()
        for number in fresh:
            for key, given, _ in _reads(evidence.calls[number]):
                values = given if isinstance(given, tuple) else (given,)
                for value in values:
                    seen.add(evidence.writers.get((key, value), number))
        fresh = sorted(seen - evidence.happened)


def _all_reads(evidence: _Observations) -> Iterable[tuple[int, Any, Any, bool]]:
    for number in sorted(evidence.happened):
        for key, given, own in _reads(evidence.calls[number]):
            yield number, key, given, own


def _reads(call: HistoryCall) -> Iterable[tuple[Any, Any, bool]]:
    """Yield (key, value, whether the transaction had already written the key) for each read."""
    if call.result is None:
        return
    written: set[Any] = set()
    for step, given in zip(call.operation[1], call.result, strict=True):
        if step[0] == "r":
            yield step[1], given, step[1] in written
        else:
            written.add(step[1])


def _list_orders(evidence: _Observations) -> None:
    longest: dict[Any, tuple[tuple[Any, ...], int]] = {}
    for number, key, given, own in _all_reads(evidence):
        known, other = longest.get(key, ((), number))
        short, long = sorted((known, given), key=len)
        if long[: len(short)] != short:
            text = f"two orders of {key!r}: {known!r} and {given!r}"
            evidence.anomaly("incompatible order", text, other, number)
        if len(set(given)) < len(given):
            evidence.anomaly("duplicate", f"{key!r} has an element twice: {given!r}", number)
        longest[key] = (given, number) if len(given) >= len(known) else (known, other)
        if not own:
            evidence.readers[key, given[-1] if given else None].append(number)
    for key, (given, _) in longest.items():
        evidence.order[key] = list(dict.fromkeys(given))


def _register_orders(evidence: _Observations, initial: Any) -> None:
    after: dict[tuple[Any, Any], tuple[Any, int]] = {}
    for number, key, given, own in _all_reads(evidence):
        if not own:
            evidence.readers[key, None if given == initial else given].append(number)
    for number in sorted(evidence.happened):
        for key, before, value in _overwritten_versions(evidence.calls[number], initial):
            known = after.setdefault((key, before), (value, number))
            if known[1] != number:
                text = f"both replace {before!r} of {key!r}"
                evidence.anomaly("lost update", text, known[1], number)
    for key in {key: None for key, _ in after}:
        latest: Any = None
        chain = evidence.order[key]
        while (key, latest) in after and len(chain) <= len(after):
            latest = after[key, latest][0]
            chain.append(latest)


def _overwritten_versions(call: HistoryCall, initial: Any) -> Iterable[tuple[Any, Any, Any]]:
    """Yield (key, version read, last version written) for each key read and then written."""
    read = {key: given for key, given, own in _reads(call) if not own}
    for key, value in {step[1]: step[2] for step in call.operation[1] if step[0] == "w"}.items():
        if key in read:
            yield key, None if read[key] == initial else read[key], value


def _aborted_and_intermediate_reads(evidence: _Observations) -> None:
    """Record aborted reads (G1a) and intermediate reads (G1b), as defined by Adya (1999)."""
    for number, key, given, own in _all_reads(evidence):
        seen = given if isinstance(given, tuple) else (given,)
        for value in seen:
            if (key, value) in evidence.aborted and (key, value) not in evidence.writers:
                other = evidence.aborted[key, value]
                evidence.anomaly("G1a", f"read {value!r} of {key!r}, aborted", other, number)
        if not own and seen and (key, seen[-1]) in evidence.middle:
            evidence.anomaly("G1b", f"read {seen[-1]!r} of {key!r}, halfway", number)


# --- Cycles ---------------------------------------------------------------------------------------


def _dependencies(evidence: _Observations) -> dict[str, set[tuple[int, int]]]:
    edges: dict[str, set[tuple[int, int]]] = {kind: set() for kind in _ORDER}
    seen = {(key, value) for key, order in evidence.order.items() for value in order}
    unseen: dict[Any, list[int]] = defaultdict(list)
    for (key, value), author in evidence.writers.items():
        if (key, value) not in seen and evidence.calls[author].outcome == OK:
            unseen[key].append(author)
    for key in {**dict.fromkeys(evidence.order), **dict.fromkeys(unseen)}:
        order = evidence.order.get(key, [])
        for before, value in zip([None, *order], [*order, None], strict=True):
            # Unobserved versions follow all observed ones, or a read would include them.
            after = evidence.writers.get((key, value))
            following: list[int | None] = [*unseen[key]] if value is None else [after]
            writer = evidence.writers.get((key, before))
            readers = evidence.readers.get((key, before), [])
            if writer is not None:
                edges[WR] |= {(writer, reader) for reader in readers}
            for later in following:
                if later is None:
                    continue
                edges[RW] |= {(reader, later) for reader in readers}
                if writer is not None:
                    edges[WW].add((writer, later))
    return edges


def _real_time(calls: Sequence[HistoryCall], taking_part: set[int]) -> set[tuple[int, int]]:
    """Return the real-time order of calls as edges, omitting those implied by transitivity."""
    ends = deadlines(calls)
    frontier: list[int] = []
    edges: set[tuple[int, int]] = set()
    events = sorted(
        [(calls[n].began, 0, n) for n in taking_part] + [(ends[n], 1, n) for n in taking_part]
    )
    for _, ended, number in events:
        if not ended:
            edges |= {(before, number) for before in frontier}
        elif ends[number] < float("inf"):
            covered = {n for n in frontier if ends[n] < calls[number].began}
            frontier = [n for n in frontier if n not in covered] + [number]
    return edges


def _cycles(evidence: _Observations, real_time: bool) -> list[Anomaly]:
    calls = evidence.calls
    kinds = _dependencies(evidence)
    if real_time:
        known = {n for pairs in kinds.values() for pair in pairs for n in pair}
        kinds[REAL_TIME] = _real_time(calls, known | evidence.happened)
    found: list[Anomaly] = []
    for kept in ((WW,), (WW, WR), (WW, WR, RW), (WW, WR, REAL_TIME), _ORDER):
        edges: Edges = defaultdict(dict)
        for kind in (k for k in _ORDER if k in kept):
            for before, after in sorted(kinds[kind]):
                if before != after:
                    edges[before].setdefault(after, kind)
        for component in strong_components(edges):
            cycle = shortest_cycle(edges, component)
            around = [edges[a][b] for a, b in zip(cycle, [*cycle[1:], cycle[0]], strict=True)]
            found.append(
                Anomaly(_anomaly_name(around), " ".join(around), tuple(calls[n] for n in cycle))
            )
        if found:
            break  # the larger graphs contain these cycles too
    return found


def _anomaly_name(around: list[str]) -> str:
    anti = around.count(RW)
    name = ("G0" if WR not in around else "G1c") if not anti else "G-single" if anti == 1 else "G2"
    return f"{name}, against real time" if REAL_TIME in around else name
