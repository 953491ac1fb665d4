"""Finds the tests of the caller in a route, with what each of them protects.

Each function yields values whose fingerprints the route must keep, and adds their lines.
"""

from collections.abc import Iterable, Iterator, Mapping

from ...flow import values as v
from ...flow.trace import Condition, Kind, Path, Step, Trace, all_hold
from ...flow.values import CALLER, Decision, Value
from ...flow.wording import IDENTIFIER, shortened
from .route_lines import RouteLines


def streams(trace: Trace, lines: RouteLines) -> Iterator[Value]:
    """Yield the events that a route subscribes to, since it alone may protect public ones."""
    for step in trace.steps:
        if step.kind is Kind.STREAM:
            lines.add_step(step)
            yield v.apply("stream", step.value, all_hold(step.path))


def guarded_steps(
    steps: Iterable[Step], result: Value, slot_names: Mapping[int, str], lines: RouteLines
) -> Iterator[Value]:
    """Yield the tests of the caller that lead to steps, as in `if is_admin(req.user) { … }`.

    The steps of one kind have one value, so that none can leave its guard unseen.
    """
    kinds: dict[str, list[str]] = {}
    shown: set[str] = set()
    for step in steps:
        if (tests := _tests_before(step, result)) is None:
            continue
        parts = (x for x in v.parts_of("&&", all_hold(tests)) if CALLER in x.uses)
        guard = v.junction("&&", parts).digest
        kinds.setdefault(f"{step.operations} {slot_names.get(id(step.slot))}", []).append(guard)
        if tests and not (step.kind is Kind.READ and guard in shown):  # One read stands for all.
            shown.add(guard)
            lines.add_step(step)
    for kind, guards in kinds.items():
        if {*guards} != {v.TRUE.digest}:
            # Beside an unguarded step, the number of the others shows that none has joined it.
            yield v.apply(f"{kind} {sorted(guards if v.TRUE.digest in guards else {*guards})}")


def _tests_before(step: Step, result: Value) -> Path | None:
    """Return the tests of the caller on the way to a step, or None if the step does not count.

    Helpers often choose what to read for a caller, so a read counts only under the route's own
    tests, and only if no returned field accounts for it.
    """
    tests = tuple(x for x in step.path if x.heading and CALLER in x.value.uses)
    if step.kind in (Kind.WRITE, Kind.OUTPUT):
        return tests
    if step.kind is not Kind.READ or any(x.row and x.row.slot is step.slot for x in result.shows):
        return None
    return tuple(test for test in tests if test.is_own) or None


def guarded_fields(trace: Trace, result: Value, lines: RouteLines) -> Iterator[Value]:
    """Yield the tests of the caller on which it depends whether the response has a field."""
    ways: dict[str, dict[str, set[str]]] = {}
    behind: dict[str, set[tuple[str, str]]] = {}
    for row, name, guards in result.shows:
        if row and not row.is_unchecked:
            way = v.junction("&&", guards).digest
            ways.setdefault(row.name, {}).setdefault(name, set()).add(way)
            for test in guards:
                behind.setdefault(trace.text_of(test), set()).add((row.name, name))
    for slot, fields in ways.items():
        # If all fields have the same guards, the type of the slot may change.
        is_uniform = len({frozenset(digests) for digests in fields.values()}) == 1
        for name, digests in fields.items():
            if digests != {v.TRUE.digest}:
                yield v.apply(f"{slot} {'' if is_uniform else name} {sorted(digests)}")
    for text, parts in sorted(behind.items()):
        if not IDENTIFIER.search(text):  # generated code has no words
            continue
        whole = {slot for slot in ways if parts.issuperset((slot, x) for x in ways[slot])}
        names = (slot if slot in whole else f"{slot}.{name}" for slot, name in parts)
        lines.add((Condition(v.TRUE, text),), "return", names)


def decisions(trace: Trace, result: Value, lines: RouteLines) -> Iterator[Value]:
    """Yield the choices and filters about the caller that decide the response or an effect.

    What is done as the system, or returned from unchecked rows, has a fingerprint of its own.
    """
    values = [part for part in v.leaves(result) if not part.is_unchecked]
    for step in trace.steps:
        if step.kind in (Kind.WRITE, Kind.OUTPUT) and not step.as_system:
            values += (step.value, all_hold(step.path))
    made = {x for value in values for x in value.uses if isinstance(x, Decision)}
    tests = {*decision.guards for decision in made}
    for test in sorted(tests, key=lambda test: (trace.text_of(test), test.digest)):
        if IDENTIFIER.search(text := trace.text_of(test)) and not lines.has_test(text):
            lines.add((), "depends on", [shortened(text)], trace.tested_in.get(test.digest, ()))
    return (v.apply(decision.field) for decision in made)
