"""Finds what a changed workflow means for its stored runs. No I/O."""

from collections.abc import Iterator
from functools import partial

from ..model import workflow_spec as w
from ..model.stored_types import parse_type
from ..storage.rows import Key
from ..values import Value
from .difference import Difference, Impact
from .model import Schema, StoredStep
from .shape_changes import shape_changes
from .step_change import StepChange, step_changes
from .type_changes import TypeChange, TypeChanges, ValueTest
from .workflow_drafts import draft

_WAIT = "let those runs finish first"
_REVIEW = f"if that is not safe, {_WAIT}"


def workflow_differences(old: Schema, new: Schema, table: str) -> Iterator[Difference]:
    """Yield the differences for the runs in a table that both schemas have."""
    before, after = old.tables[table].workflow, new.tables[table].workflow
    assert before is not None
    assert after is not None
    title, types = new.tables[table], TypeChanges(old.types, new.types, new.converted_since(old))
    for change in step_changes(old, new, table):
        runs = f"{title}: runs at step '{change.was.name}'"
        if change.was.stored in before.moved:
            continue
        if change.was.stored not in after.moved:
            yield from _of_step(table, runs, change)
            yield from _of_variables(table, runs, change, types)
        elif change.invalidates_jobs:
            text = f"{runs} lose their job, whose call may have taken effect"
            is_there = partial(_is_at, change.was)
            yield Difference(table, Impact.COMPATIBLE, text, None, _REVIEW, is_there)
    for name in (x for x in before.skippable if x not in after.skippable):
        text = f"{title}: runs would no longer skip '{name}'"
        advice = f"keep `skip {name}`, or {_WAIT}"
        yield Difference(table, Impact.ORPHANED_DATA, text, None, advice, partial(_skips, name))


def continued_jobs(old: Schema, new: Schema) -> dict[str, str]:
    """Return the new job stems of the steps whose runs continue, by their old ones."""
    return {
        w.queue_at(table, change.was.position): w.queue_at(table, position)
        for table in old.tables
        for change in step_changes(old, new, table)
        if (position := change.continues_at)
    }


def _of_step(table: str, runs: str, change: StepChange) -> Iterator[Difference]:
    was, now, is_there = change.was, change.now, partial(_is_at, change.was)
    if problems := ", and ".join(change.problems()):
        text = f"{runs} {problems}"
        advice = _WAIT
        if not any(change.if_accepted().problems()):
            annotation = f'[accepts("{w.digest_of_calls(change.new.steps)}")]'
            advice = f"mark the workflow `{annotation}` if the edit suits them, or {_WAIT}"
        fix = draft(change)
        yield Difference(table, Impact.ORPHANED_DATA, text, fix, advice, is_there, stops_runs=True)
    elif now is not None and now.position != was.position:
        missed = ", ".join(f"'{name}'" for name in now.before if name not in was.before)
        text = f"{runs} continue without having passed {missed}" if missed else f"{runs} continue"
        warnings = [*change.warnings(now)]
        text, advice = ", and ".join([text, *warnings]), _REVIEW if warnings else ""
        yield Difference(table, Impact.COMPATIBLE, text, None, advice, is_there)


def _of_variables(
    table: str, runs: str, change: StepChange, types: TypeChanges
) -> Iterator[Difference]:
    was, now = change.was, change.now
    if now is None:
        return
    for name in sorted(was.variables.keys() & now.variables.keys()):
        old, new = (parse_type(step.variables[name]) for step in (was, now))
        retyped = types.with_tests(old, new, TypeChange(f"it was {old}, and is {new}"))
        for misfit, affects in (*retyped, *shape_changes(types, change.reshaping(name), was, name)):
            has_misfit = partial(_has_misfit, was, name, affects)
            if misfit.converted_by:
                text = f"{runs} read '{name}' through migration {misfit.converted_by}"
                yield Difference(
                    table,
                    Impact.COMPATIBLE,
                    f"{text}, since {misfit.text}",
                    affects=has_misfit,
                    is_converted=True,
                )
                continue
            if misfit.is_dropped_on_read:
                text = f"{runs} continue, although in '{name}' {misfit.text}"
                yield Difference(table, Impact.COMPATIBLE, text, affects=has_misfit)
                continue
            edit = draft(change, name)
            yield Difference(
                table,
                misfit.impact,
                f"{runs} have another '{name}': {misfit.text}",
                misfit.fix or edit,
                ("write ", edit, f", or {_WAIT}") if misfit.fix else _WAIT,
                has_misfit,
                misfit.is_legacy,
                subject=misfit.subject,
            )


def _is_at(step: StoredStep, _key: Key, run: Value) -> bool:
    return bool(run[w.POSITION] == step.position)


def _has_misfit(step: StoredStep, name: str, affects: ValueTest, key: Key, run: Value) -> bool:
    return _is_at(step, key, run) and bool(affects(run.get(name)))


def _skips(name: str, _key: Key, run: Value) -> bool:
    return w.skip_mark(name) in (run.get(w.SKIPPED) or {})
