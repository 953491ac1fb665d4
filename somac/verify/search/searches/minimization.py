"""Minimization (shrinking) of traces: fewer steps, simpler arguments and ordinary outcomes.

    before: open("c"), open("d"), deposit("d", 100), withdraw("d", 101)
    after:  open("a"), withdraw("a", 1)

As in delta debugging, ever smaller ranges of steps are removed, and then values are replaced by
simpler ones, until nothing changes. Invariant: a candidate is adopted only after a replay has shown
that it still reaches the goal.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from itertools import combinations
from typing import Any

from ..model.input_values import MANY_IDS
from ..model.timer_actions import LONG
from ..model.trace_runner import NodeModel, Step, Trace
from ..model.trace_step import FAILURE, PYTHON, TraceEvent

PAIRS_MAX = 24
"""The length of the longest trace from which pairs of steps are removed."""
SIMPLER_MAX = 12
"""Maximum number of simpler values that are tried in place of an argument."""
_GENERATED = re.compile(r"\D*\d+|[-0-9a-f]{36}")
"""The form of the ids that are built from `next_id` or `uuid`."""
_IDS_IN_EVENT = re.compile(r"(?:(?<=\()|(?<=, )|(?<=runs for ))[^,()]+")
"""The arguments of a job, or the entity of a state timeout, in the text of a step."""


class Minimizer:
    """A trace that ends in a step for which `is_goal` holds, and the search for simpler ones.

    After some nominal `seconds`, the trace is left as it is.
    """

    def __init__(self, model: NodeModel, is_goal: Callable[[Step], object], seconds: float) -> None:
        self._model = model
        self._is_goal = is_goal
        self._steps: list[Step] = []
        self._derived: dict[str, str] = {}
        """The field of each stored string that the program has computed, such as a slug."""
        self._end = model.world.meter.seconds() + seconds

    def minimize(self, trace: Trace) -> list[Step]:
        """Return the steps of a minimal trace, or [] if `trace` does not reach the goal."""
        if self._adopt(trace):
            before = None
            while before != self._trace and self._has_time:
                before = self._trace
                self._find_derived()
                self._remove_steps()
                for variations in (self._simpler_values, self._simpler_steps):
                    while any(self._adopt(candidate) for candidate in variations(self._trace)):
                        pass
            self._adopt(_substituted(self._trace, _ids_in_order(self._trace)))
        return self._steps

    @property
    def _trace(self) -> Trace:
        return tuple(step.event for step in self._steps)

    @property
    def _has_time(self) -> bool:
        return self._model.world.meter.seconds() <= self._end

    def _adopt(self, trace: Trace) -> bool:
        """Run `trace` and, if it reaches the goal, keep its steps that have an effect until then.

        Return whether that has changed the current trace. Without time, nothing is adopted.
        """
        model = self._model
        steps = list[Step]()
        if self._steps and not self._has_time:
            return False
        # Reuse the results of the steps that both traces begin with.
        for known, event in zip(self._steps[:-1], trace, strict=False):
            if known.event is not event:
                break
            steps.append(known)
        for event in trace[len(steps) :]:
            state = steps[-1].state if steps else model.start
            step = self._repeat(state, event)
            if step is not None and self._is_goal(step):
                before = self._trace
                self._steps = [*steps, step]
                return self._trace != before
            if step is not None and step.state != state:
                steps.append(step)
        return False

    def _repeat(self, state: Any, event: TraceEvent) -> Step | None:
        """Take a step, or return None if it is not enabled.

        An argument may be a string that the program has computed, such as the slug of a title. If
        an earlier step has been simplified, that string is no longer stored and the call fails. It
        is then repeated with the string that is now stored in the same field.
        """
        step = self._model.repeat(state, event)
        if step is None or not step.error:
            return step
        for arg in event.args:
            if isinstance(arg, str) and (field := self._derived.get(arg)):
                stored = [value for value, name in self._strings(step) if name == field]
                if stored and arg not in stored:
                    replacement = stored[-1]
                    self._derived[replacement] = field
                    [repaired] = _substituted((event,), {arg: replacement})
                    return self._model.repeat(state, repaired)
        return step

    def _find_derived(self) -> None:
        """Add to `_derived` the stored strings that no client had sent until they were stored."""
        sent = ""
        for step in self._steps:
            sent += repr(step.event.args)
            for value, field in self._strings(step):
                if repr(value) not in sent:
                    self._derived[value] = field

    def _strings(self, step: Step) -> Iterator[tuple[str, str]]:
        """Yield each string in a stored record after a step, with the name of its field."""
        for number in sorted(self._model.facts(step.state, step.node)):
            row = self._model.world.facts[number].entry.value
            fields = row.items() if isinstance(row, dict) else ()
            yield from ((value, name) for name, value in fields if isinstance(value, str))

    def _remove_steps(self) -> None:
        """Remove ranges of steps, halving their size down to 1, and then pairs of steps."""
        size = len(self._steps) // 2
        while size:
            for index in reversed(range(0, len(self._steps), size)):
                trace = self._trace
                renamed = self._renumbering(index, index + size)
                rest = trace[index + size :]
                # If the removed steps have generated ids, the later steps must use other ones.
                if not self._adopt(trace[:index] + rest) and renamed:
                    self._adopt(trace[:index] + _substituted(rest, renamed))
            size //= 2
        # Some steps can only go together, such as an `add` and its `remove`.
        while len(self._steps) <= PAIRS_MAX and any(map(self._adopt, _without_pairs(self._trace))):
            pass

    def _renumbering(self, begin: int, end: int) -> dict[object, object]:
        """Return the ids that the program would generate instead without the steps in a range."""
        model = self._model
        created: dict[str, int] = {}
        for index, step in enumerate(self._steps):
            for key in model.world.keys(model.facts(step.state, step.node)):
                if _GENERATED.fullmatch(key) and key not in map(str, step.event.args):
                    created.setdefault(key, index)
        retained = [key for key, index in created.items() if not begin <= index < end]
        names = {old: new for old, new in zip(retained, created, strict=False) if old != new}
        numbers = {
            int(old): int(new) for old, new in names.items() if old.isdecimal() and new.isdecimal()
        }
        return dict([*names.items(), *numbers.items()])

    def _simpler_values(self, trace: Trace) -> Iterator[Trace]:
        """Yield `trace` with one value replaced in all calls, which may have to agree."""
        values = {
            arg: self._simpler(event, index)
            for event in reversed(trace)
            for index, arg in enumerate(event.args if event.handler else ())
            if type(arg) in (str, int)
        }
        # A value's rank is the number of simpler ones. It must fall, or two values could alternate.
        ranks = {value: len(simpler) for value, simpler in values.items()}
        for value, simpler in values.items():
            for other in simpler:
                if type(other) is type(value) and ranks.get(other, 0) < ranks[value]:
                    yield _substituted(trace, {value: other})

    def _simpler_steps(self, trace: Trace) -> Iterator[Trace]:
        """Yield `trace` with one step simplified."""
        for index, event in enumerate(trace):
            for other in self._variations(event):
                yield (*trace[:index], other, *trace[index + 1 :])

    def _variations(self, event: TraceEvent) -> Iterator[TraceEvent]:
        """Yield a step with one simpler argument or outcome, and a restart as a plain wait."""
        if event.is_restart:
            yield TraceEvent(wait=LONG)
        if event.handler:
            for index in range(len(event.args)):
                for value in self._simpler(event, index):
                    yield replace(
                        event, args=(*event.args[:index], value, *event.args[index + 1 :])
                    )
        for index, draw in enumerate(event.draws):
            # The failure of a Python function comes first, because it needs no invented result.
            order = [FAILURE, 0] if draw.kind == PYTHON else [0, FAILURE]
            order += range(FAILURE + 1, draw.outcomes)
            for outcome in order[: order.index(draw.index)][:SIMPLER_MAX]:
                other = draw._replace(index=outcome)
                yield replace(event, draws=(*event.draws[:index], other, *event.draws[index + 1 :]))

    def _simpler(self, call: TraceEvent, index: int) -> list[object]:
        """Return simpler values for a call's argument at `index`.

        They are the candidates that precede it. An argument that is not among them is also
        simplified part by part.
        """
        entry = self._model.actions.entry_point_of(call)
        assert entry is not None
        values = entry.domains[entry.info.params.index(entry.info.given.params[index])]
        candidates = list(MANY_IDS if values is None else values)
        shown = list(map(repr, candidates))
        argument = call.args[index]
        if repr(argument) in shown:
            return candidates[: min(shown.index(repr(argument)), SIMPLER_MAX)]
        return [*candidates[:SIMPLER_MAX], *_towards(argument, candidates[0])]


def _towards(value: object, simplest: object) -> Iterator[object]:
    """Yield a list or record without one of its items, or with one field as in `simplest`."""
    if isinstance(value, list) and isinstance(simplest, list):
        for index, item in enumerate(value):
            yield value[:index] + value[index + 1 :]
            if simplest:
                for other in _towards(item, simplest[0]):
                    yield [*value[:index], other, *value[index + 1 :]]
    elif isinstance(value, dict) and isinstance(simplest, dict):
        for name in (name for name in value if value[name] != simplest.get(name, value[name])):
            for other in (simplest[name], *_towards(value[name], simplest[name])):
                yield {**value, name: other}


def _without_pairs(trace: Trace) -> Iterator[Trace]:
    """Yield `trace` without each pair of its steps."""
    for first, second in combinations(range(len(trace)), 2):
        yield trace[:first] + trace[first + 1 : second] + trace[second + 1 :]


def _ids_in_order(trace: Trace) -> dict[object, object]:
    """Return the renaming after which a trace uses the ids "a", "b", … in that order."""
    used = dict.fromkeys(arg for event in trace for arg in event.args if arg in MANY_IDS)
    return dict(zip(used, MANY_IDS, strict=False))


def _substituted(trace: Trace, names: Mapping[object, object]) -> Trace:
    """Return `trace` with the strings and Ints in `names` replaced in all arguments and users."""

    def substitute(arg: object) -> object:
        if isinstance(arg, dict):
            return {name: substitute(value) for name, value in arg.items()}
        if isinstance(arg, list):
            return list(map(substitute, arg))
        return names.get(arg, arg) if type(arg) in (str, int) else arg

    def renamed(event: TraceEvent) -> TraceEvent:
        if event.handler:
            return replace(
                event, args=tuple(map(substitute, event.args)), user=str(substitute(event.user))
            )
        description = _IDS_IN_EVENT.sub(lambda match: str(substitute(match[0])), event.description)
        return replace(event, description=description)

    return tuple(map(renamed, trace))
