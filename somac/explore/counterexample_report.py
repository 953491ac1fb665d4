"""Conversion of search results to report findings, with shell commands that reproduce them."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from pathlib import Path

from somart.core.errors import SomaError
from somart.core.model.error_location import locate
from somart.core.model.program_spec import SourceMap

from ..frontend.program import Program, handlers_of
from ..frontend.source import Span
from ..verify.finding_messages import join_names
from ..verify.findings import TIMED_OUT, Finding
from .confirmation import unconfirmed_sentence
from .lost_updates import LostUpdate
from .properties import StateProperty
from .results import CombinedResults, SearchBounds
from .search import FailedCall, Violation
from .trace_step import TraceEvent, scalar_text, with_names

_NUMBERS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten")
_STOPPED = ("", "up to its `each`", "up to the end of the first step of its `each`")


class TracedFinding(Finding):
    """A finding that carries its trace, so that a test can replay it. It has no verdict yet."""

    trace: tuple[TraceEvent, ...] = ()
    is_malformed: bool = False


class FindingFormatter:
    """Formatter of search results.

    `forgotten` returns the names of the volatile memory that a counterexample depends on.
    """

    def __init__(
        self, program: Program, sources: SourceMap, forgotten: Callable[[Violation], list[str]]
    ) -> None:
        self._forgotten = forgotten
        self._program, self._path = program, program.source.path
        self._sources = sources
        self._cells = {cell.name: cell for cell in program.live}
        self._owners: Mapping[str, str] = {
            name: cell.name for cell in reversed(program.live) for name in handlers_of(cell)
        }

    def all(self, seen: CombinedResults, props: Sequence[StateProperty]) -> Iterator[TracedFinding]:
        """Yield a finding for each property, in order, then for lost updates and failing calls."""
        for one in props:
            yield replace(self._property_finding(one, seen), kind=one.kind, declared=one.location)
        yield from map(self._lost_update_finding, seen.lost_updates)
        found = seen.alone
        unknown = [one for one in found.failing if one.unknown]
        known = {one.key[:3] for one in found.failing if not one.unknown}
        yield from (self._failure_finding(one) for one in found.failing if not one.unknown)
        unknown = [one for one in unknown if one.key[:3] not in known]
        if unknown:
            yield self._unknown_id_finding(unknown)

    def _unknown_id_finding(self, failing: list[FailedCall]) -> TracedFinding:
        """Return one finding that covers all handlers that fail on an unknown id."""
        names = dict.fromkeys(f"`{one.steps[-1].handler}`" for one in failing)
        first = failing[0]
        verb = "fails" if len(names) == 1 else "fail"
        sentence = (
            f"{', '.join(names)} {verb} with a runtime error for an unknown id; consider `require"
            f" … else 404`: {first.error.message}"
        )
        calls = tuple(self.lines(first.steps))
        return TracedFinding("warning", sentence, calls=calls, counted=False, trace=first.steps)

    def _property_finding(self, prop: StateProperty, seen: CombinedResults) -> TracedFinding:
        name, location = prop.name, prop.location
        if prop.mistake:
            sentence = f"not explored: {prop.mistake}"
            return TracedFinding("warning", sentence, name, location, is_malformed=True)
        broken = seen.broken.get(name)
        if broken is not None:
            return self._trace_finding(prop, broken)
        if seen.timed_out:
            return TracedFinding("warning", TIMED_OUT, name, location)
        coverage = describe_bounds(seen.bounds)
        if prop.is_goal:
            sure = seen.alone.whole or (seen.closed and not seen.alone.guessed)
            status = "fail" if sure and name not in seen.unmodeled else "warning"
            return TracedFinding(status, f"not reached {coverage}", name, location)
        for part in seen.missed:
            if prop.reads is None or prop.reads & part.written:
                sentence, span = self._why_missed(part.location, seen.rejections.get(part))
                steps = (f"Without that line it holds {coverage}.",)
                return TracedFinding("warning", sentence, name, span, steps, counted=False)
        for cell, idle in seen.idle.get(name, ()):
            sentence = f"no explored call of `{idle}` commits a change, which may violate it"
            steps = (f"Without that handler it holds {coverage}.",)
            span = handlers_of(self._cells[cell])[idle].span
            return TracedFinding("warning", sentence, name, span, steps)
        if functions := seen.unmodeled.get(name):
            sentence = f"it depends on {_python(functions)}, whose results were stubbed"
            return TracedFinding(
                "warning", sentence, name, location, (f"With the stubs it holds {coverage}.",)
            )
        if seen.node_bounds is not None:
            coverage += f"; on two nodes {describe_bounds(seen.node_bounds, brief=True)}"
        return TracedFinding("pass", f"holds {coverage}", name, location, extent=coverage)

    def _why_missed(self, block: Span, error: SomaError | None) -> tuple[str, Span]:
        """Describe a block that no call completes, and return the line that rejects the calls."""
        sentence = (
            f"no explored call completes {block.source.path}:{block.line}, which may violate it"
        )
        if error is None:
            return sentence, block
        location, where = locate(error, self._sources), ""
        for source in self._program.sources if location else ():
            if location and Path(source.path).match(location.file):
                lines = source.text.split("\n")[: location.line]
                end = len("\n".join(lines))
                block = Span(source, end - len(lines[-1].lstrip()), end)
                where = f" at {source.path}:{location.line}"
        return (
            f"{sentence}: the calls that get furthest are rejected{where}"
            f" ({with_names(error.message)});"
            " add a test with a valid call, from which the search continues"
        ), block

    def _lost_update_finding(self, one: LostUpdate) -> TracedFinding:
        """Report an overwritten update. It breaks no rule, so `--strict` accepts it."""
        sentence = (
            f"lost update: `{one.lost.short}` succeeds, and `{one.retained.short}` on another node"
            f" overwrites its change of {one.slot}[{json.dumps(one.key)}]"
        )
        calls = tuple(self.lines(one.steps))
        return TracedFinding("warning", sentence, calls=calls, counted=False, trace=one.steps)

    def _trace_finding(self, prop: StateProperty, broken: Violation) -> TracedFinding:
        steps = broken.steps
        calls = tuple(self.lines(steps))
        if len(steps) > 1 and (names := self._forgotten(broken)):
            calls += (
                "# run these in one process (`soma serve`): separate `run` commands do not"
                f" preserve {', '.join(names)}",
            )
        if broken.difference:
            sentence = unconfirmed_sentence(with_names(broken.difference))
            return TracedFinding("warning", sentence, prop.name, prop.location, calls)
        if prop.is_goal:
            sentence = f"reached in {count(len(steps), 'step')}"
            return TracedFinding(
                "pass", sentence, prop.name, prop.location, calls=calls, trace=steps
            )
        after = f"after {count(len(steps), 'step')}" if steps else "from the start"
        sentence = f"{with_names(broken.why)} {after}"
        if any(step.stopped for step in steps):
            sentence += ": `each` exposes partial results to concurrent calls"
        elif broken.needs_fault:
            sentence += ": data that is not [persistent] is lost on restart"
        if assumed := broken.assumes:
            sentence += f", with stubbed results of {_python(assumed)}"
        status = "warning" if broken.needs_fault or assumed else "fail"
        return TracedFinding(status, sentence, prop.name, prop.location, calls=calls, trace=steps)

    def stuck(self, machine: str, state: str, steps: tuple[TraceEvent, ...]) -> TracedFinding:
        """Report a stuck entity. It is only a warning, because untried values may unblock it."""
        after = count(len(steps), "step")
        sentence = (
            f"an entity remains in '{state}' after {after}: no explored call leaves this state"
        )
        calls = tuple(self.lines(steps))
        return TracedFinding(
            "warning", sentence, calls=calls, counted=False, stuck=(machine, state)
        )

    def _failure_finding(self, one: FailedCall) -> TracedFinding:
        """Report a failing call. It is only a warning, because no property forbids it."""
        last = one.steps[-1]
        call = f"`{last.short}`" if last.handler else last.description.replace(" runs", "")
        if one.rejected:
            why = one.error.message.removeprefix("require failed: ")
            sentence = f"{call} can be rejected: {why}"
        else:
            location = locate(one.error, self._sources)
            where = f" at {location.file}:{location.line}" if location is not None else ""
            sentence = f"{call} can fail with a runtime error{where}: {one.error.message}"
        calls = tuple(self.lines(one.steps))
        return TracedFinding(
            "warning", with_names(sentence), calls=calls, counted=not one.rejected, trace=one.steps
        )

    # --- Shell commands ---------------------------------------------------------------------------

    def lines(self, steps: Iterable[TraceEvent]) -> Iterator[str]:
        """Yield one shell line per step. A step that has no command becomes a comment."""
        for step in steps:
            texts = dict.fromkeys(one for one in (step.user, *step.sent) if isinstance(one, str))
            made = [one for one in texts if with_names(one) != one]
            remarks = [
                f"on {step.node}" * bool(step.node and not step.description.startswith(step.node)),
                *(f"replace {name} with the value that `uuid` returned" for name in made),
                _STOPPED[step.stopped],
                *step.remarks,
            ]
            remark = " ".join(filter(None, remarks))
            yield with_names(f"{self._line(step)}  # {remark}" if remark else self._line(step))

    def _line(self, step: TraceEvent) -> str:
        user = f" as {step.user}" * bool(step.user)
        if not step.handler:
            return f"# {step.description}{user}"
        if self._owners.get(step.handler) != step.cell:
            return f"# {step.short} of {step.cell}{user}"  # `run` would pick another cell.
        words = [step.handler, *map(_format_value, step.sent)]
        dashes = ["--"] if any(word.startswith("-") for word in words) else []
        return shlex.join(["soma", "run", *_caller_options(step), self._path, *dashes, *words])


def _caller_options(step: TraceEvent) -> Iterator[str]:
    if not step.user:
        return
    yield from ("--user", step.user)
    for role in step.roles:
        yield from ("--role", role)
    if step.claims and step.to_wire:
        yield from ("--claims", json.dumps(step.to_wire(step.claims), default=str))


def describe_bounds(bounds: SearchBounds, brief: bool = False) -> str:
    """Describe the limits of a search. `brief` omits those that another one has already stated."""
    text = _describe_depth(bounds)
    limits = [f"{'id' if len(bounds.ids) == 1 else 'ids'} {join_names(bounds.ids, 'and')}"]
    limits += [] if brief else ["sampled values"]
    if bounds.stand_ins and not brief:
        limits.append(f"stubs for {', '.join(bounds.stand_ins)}")
    return f"{text}, with {', '.join(limits if bounds.ids else limits[1:])}".removesuffix(", with ")


def _describe_depth(bounds: SearchBounds) -> str:
    """Say "all states" only if no call was left out, since another value may fail at any depth."""
    samples = f"in samples of up to {count(bounds.longest, 'step')}"
    if bounds.sampled:
        return samples if bounds.longest else "in the initial state"
    states = "the only state" if bounds.states == 1 else f"all {bounds.states:,} states"
    if bounds.exhausted:
        return f"in {states} that any number of steps reaches"
    verb = "reaches" if bounds.steps == 1 else "reach"
    text = f"in {states} that {count(bounds.steps, 'step')} {verb}"
    return f"{text} and {samples}" if bounds.longest > bounds.steps else text


def _python(functions: Sequence[str]) -> str:
    names = join_names((f"`{name}`" for name in functions), "and")
    return f"the Python function{'s' * (len(functions) > 1)} {names}"


def count(number: int, noun: str) -> str:
    """Format a count with its noun, as in `six steps`."""
    word = _NUMBERS[number] if number < len(_NUMBERS) else f"{number:,}"
    return f"{word} {noun}{'' if number == 1 else 's'}"


def _format_value(value: object) -> str:
    if isinstance(value, str | Decimal | bytes):
        return scalar_text(value)
    return json.dumps(value, default=scalar_text)
