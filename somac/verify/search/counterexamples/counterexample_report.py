"""Conversion of search results to report findings, with shell commands that reproduce them."""

import json
import shlex
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal

from somart.core.model.error_location import locate
from somart.core.model.program_spec import SourceMap

from ....frontend.program import Program, handlers_of
from ...model_checker.results.finding_messages import join_names
from ...model_checker.results.findings import TIMED_OUT, Status
from ..model.findings import TracedFinding
from ..model.properties import StateProperty
from ..model.trace_step import TraceEvent, scalar_text, starts_from_test, with_names
from ..searches.lost_updates import LostUpdate
from ..searches.results import CombinedResults, SearchBounds
from ..searches.search import FailedCall, Violation
from .confirmation import unconfirmed_sentence

_NUMBERS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten")
_STOPPED = ("", "up to its `each`", "up to the end of the first step of its `each`")


class FindingFormatter:
    """Formatter of search results.

    `forgotten` returns the names of the volatile memory that a counterexample depends on.
    """

    def __init__(
        self, program: Program, sources: SourceMap, forgotten: Callable[[Violation], list[str]]
    ) -> None:
        self._forgotten = forgotten
        self._path = program.source.path
        self._sources = sources
        self._cells = {cell.name: cell for cell in program.live}
        self._owners = Counter(*handlers_of(cell) for cell in program.live)

    def all(
        self, results: CombinedResults, props: Sequence[StateProperty]
    ) -> Iterator[TracedFinding]:
        """Yield a finding for each property, in order, then for lost updates and failing calls."""
        for prop in props:
            yield replace(
                self._property_finding(prop, results), kind=prop.kind, declared=prop.location
            )
        yield from map(self._lost_update_finding, results.lost_updates)
        failing = results.one_node.failing
        for failure in failing:
            if not failure.has_unknown_id:
                yield self._failure_finding(failure)
        # A failure that also happens with known ids has just been reported.
        reported = {failure.site for failure in failing if not failure.has_unknown_id}
        unknown = [
            failure
            for failure in failing
            if failure.has_unknown_id and failure.site not in reported
        ]
        if unknown:
            yield self._unknown_id_finding(unknown)

    def _unknown_id_finding(self, failing: list[FailedCall]) -> TracedFinding:
        """Return one finding that covers all handlers that fail on an unknown id."""
        names = dict.fromkeys(f"`{failure.steps[-1].handler}`" for failure in failing)
        first = failing[0]
        verb = "fails" if len(names) == 1 else "fail"
        sentence = (
            f"{', '.join(names)} {verb} with a runtime error for an unknown id; consider `require"
            f" … else 404`: {first.error.message}"
        )
        calls = tuple(self.lines(first.steps))
        return TracedFinding("warning", sentence, calls=calls, counted=False, trace=first.steps)

    def _property_finding(self, prop: StateProperty, results: CombinedResults) -> TracedFinding:
        """Return the finding for one property, which says how far a fruitless search went."""
        name = prop.name
        location = prop.location
        if prop.definition_error:
            sentence = f"not explored: {prop.definition_error}"
            return TracedFinding("warning", sentence, name, location, is_malformed=True)
        violation = results.violations.get(name)
        if violation is not None:
            return self._trace_finding(prop, violation)
        bounds = describe_bounds(results.bounds)
        if prop.is_goal and results.timed_out:
            return TracedFinding("warning", TIMED_OUT, name, location)
        if prop.is_goal:
            is_certain = results.one_node.is_complete and not results.one_node.has_draws
            status: Status = "fail" if is_certain and name not in results.unmodeled else "warning"
            return TracedFinding(status, f"not reached {bounds}", name, location)
        if results.node_bounds is not None:
            bounds += f"; on two nodes {describe_bounds(results.node_bounds, brief=True)}"
        if functions := results.unmodeled.get(name):
            bounds += f"; the results of {_python(functions)} were stubbed"
        extent = _extent(results.bounds)
        writers = results.writers.get(name, {})
        idle = tuple(handler for handler, has_committed in writers.items() if not has_committed)
        if writers:
            noun = "writing handlers" if len(writers) > 1 else "writing handler"
            committed = f"committed {len(writers) - len(idle)} of {len(writers)} {noun}"
            bounds += f"; {committed}"
            extent += f", {committed}"
        finding = TracedFinding("pass", f"no violation {bounds}", name, location, extent=extent)
        return replace(finding, writers=tuple(writers), idle_writers=idle)

    def _lost_update_finding(self, update: LostUpdate) -> TracedFinding:
        """Report an overwritten update. It breaks no rule, so `--strict` accepts it."""
        sentence = (
            f"lost update: `{update.lost.short}` succeeds, and `{update.retained.short}` on another"
            f" node overwrites its change of {update.slot}[{json.dumps(update.key)}]"
        )
        calls = tuple(self.lines(update.steps))
        return TracedFinding("warning", sentence, calls=calls, counted=False, trace=update.steps)

    def _trace_finding(self, prop: StateProperty, violation: Violation) -> TracedFinding:
        """Return the finding for a counterexample, or for a trace that reaches a goal.

        A violation is only a warning if it is unconfirmed, or needs a fault or an assumption.
        """
        steps = violation.steps
        calls = tuple(self.lines(steps))
        if len(steps) > 1 and (names := self._forgotten(violation)):
            calls += (
                "# run these in one process (`soma serve`): separate `run` commands do not"
                f" preserve {', '.join(names)}",
            )
        if violation.difference:
            sentence = unconfirmed_sentence(with_names(violation.difference))
            return TracedFinding("warning", sentence, prop.name, prop.location, calls)
        if prop.is_goal:
            sentence = f"reached in {count(len(steps), 'step')}"
            return TracedFinding(
                "pass", sentence, prop.name, prop.location, calls=calls, trace=steps
            )
        after = f"after {count(len(steps), 'step')}" if steps else "from the start"
        if starts_from_test(steps):
            after = f"after {count(len(steps) - 1, 'step')} from the data of a test"
        sentence = f"{with_names(violation.reason)} {after}"
        if any(step.stopped for step in steps):
            sentence += ": `each` exposes partial results to concurrent calls"
        elif any(step.has_failed_partly for step in steps):
            sentence += ": a failed `each` does not undo its earlier batches"
        elif violation.needs_fault:
            sentence += ": [ephemeral] data is lost on restart"
        if assumed := violation.assumes:
            sentence += f", with stubbed results of {_python(assumed)}"
        if user := violation.assumed_user:
            sentence += f", if a login can give user {with_names(user)} these roles and claims"
        status: Status = "fail" if violation.is_decisive else "warning"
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

    def _failure_finding(self, failure: FailedCall) -> TracedFinding:
        """Report a failing call. It is only a warning, because no property forbids it."""
        last = failure.steps[-1]
        call = f"`{last.short}`" if last.handler else last.description.replace(" runs", "")
        if failure.violates_invariant:
            outcome = f"can be rejected: {failure.error.bare_message}"
        else:
            location = locate(failure.error, self._sources)
            where = f" at {location.file}:{location.line}" if location is not None else ""
            outcome = f"can fail with a runtime error{where}: {failure.error.message}"
        calls = tuple(self.lines(failure.steps))
        return TracedFinding(
            "warning",
            with_names(f"{call} {outcome}"),
            calls=calls,
            call_outcome=with_names(outcome),
            counted=not failure.violates_invariant,
            trace=failure.steps,
        )

    # --- Shell commands ---------------------------------------------------------------------------

    def lines(self, steps: Iterable[TraceEvent], fresh: bool = True) -> Iterator[str]:
        """Yield one shell line per step. A step that has no command becomes a comment.

        The commands use a scratch store. With `fresh`, the first one empties it.
        """
        for step in steps:
            line = self._line(step, fresh)
            fresh = fresh and line.startswith("#")
            texts = dict.fromkeys(text for text in (step.user, *step.sent) if isinstance(text, str))
            uuids = [text for text in texts if with_names(text) != text]
            remarks = []
            if step.node and not step.is_delivery:
                remarks.append(f"on {step.node}")
            remarks += (f"replace {uuid} with the value that `uuid` returned" for uuid in uuids)
            remarks += [_STOPPED[step.stopped], *step.remarks]
            if step.has_failed_partly:
                remarks.append("which fails, and keeps the earlier batches of its `each`")
            remark = " ".join(filter(None, remarks))
            yield with_names(f"{line}  # {remark}" if remark else line)

    def _line(self, step: TraceEvent, fresh: bool) -> str:
        """Return the `soma run` command for a step, or a comment if there is none."""
        user = f" as {step.user}" if step.user else ""
        if not step.handler:
            return f"# {step.description}{user}"
        if step.cell not in self._cells:
            return f"# {step.short} of {step.cell}{user}"
        is_ambiguous = self._owners[step.handler] > 1
        name = f"{step.cell}.{step.handler}" if is_ambiguous else step.handler
        words = [name, *map(_format_value, step.sent)]
        dashes = ["--"] if any(word.startswith("-") for word in words) else []
        options = ["--scratch", *(["--fresh"] if fresh else []), *_caller_options(step)]
        return shlex.join(["soma", "run", *options, self._path, *dashes, *words])


def _caller_options(step: TraceEvent) -> Iterator[str]:
    """Yield the options of `soma run` that name a step's caller."""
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
    limits = []
    if bounds.ids:
        limits.append(f"{'id' if len(bounds.ids) == 1 else 'ids'} {join_names(bounds.ids, 'and')}")
    if not brief:
        limits.append("sampled values")
        if bounds.stubbed:
            limits.append(f"stubs for {', '.join(bounds.stubbed)}")
    return f"{text}, with {', '.join(limits)}" if limits else text


def _extent(bounds: SearchBounds) -> str:
    """Say how far a search went, briefly enough for the line with the property's name."""
    if bounds.exhausted and not bounds.sampled:
        return f"searched in {count(bounds.states, 'state')}"
    if not bounds.longest:
        return "searched only the first state"
    return f"searched {count(bounds.longest, 'step')} deep"


def _describe_depth(bounds: SearchBounds) -> str:
    """Describe how deep a search went.

    It says "all states" only if no call was left out, since another value may fail at any depth.
    """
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
    """Return a phrase that names some Python functions."""
    names = join_names((f"`{name}`" for name in functions), "and")
    noun = "functions" if len(functions) > 1 else "function"
    return f"the Python {noun} {names}"


def count(number: int, noun: str) -> str:
    """Format a count with its noun, as in `six steps`."""
    word = _NUMBERS[number] if number < len(_NUMBERS) else f"{number:,}"
    return f"{word} {noun}{'' if number == 1 else 's'}"


def _format_value(value: object) -> str:
    """Return an argument as `soma run` takes it: a string as it is, and the rest as JSON."""
    if isinstance(value, str | Decimal | bytes):
        return scalar_text(value)
    return json.dumps(value, default=scalar_text)
