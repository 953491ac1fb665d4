"""Finds the runs that a changed workflow would continue wrongly, and drafts their moves. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial

from ..model import workflow_spec as w
from ..model.stored_types import parse_type
from ..storage.rows import Key
from ..values import Value
from .difference import Difference
from .model import Schema, StoredStep, StoredWorkflow
from .type_changes import ORPHANS, TypeChange, TypeChanges

_WAIT = "let those runs finish first"


def workflow_differences(old: Schema, new: Schema, table: str) -> Iterator[Difference]:
    """Yield the differences for the runs in a table that both schemas have."""
    before, after = old.tables[table].workflow, new.tables[table].workflow
    assert before is not None
    assert after is not None
    title, types = new.tables[table], TypeChanges(old.types, new.types)
    for step in (step for step in before.steps if step.stored not in after.moved):
        change, runs = _StepChange(before, after, step), f"{title}: runs at step '{step.name}'"
        if problems := [*change.problems()]:
            text, is_there = f"{runs} {', and '.join(problems)}", partial(_is_at, step)
            yield Difference(table, ORPHANS, text, change.draft(), _WAIT, is_there)
        for name in step.variables.keys() & change.variables.keys():
            was, now = (parse_type(x.variables[name]) for x in (step, change))
            misfits = partial(types.between, was, now, TypeChange(f"it was {was}, and is {now}"))
            for misfit in misfits():
                yield Difference(
                    table,
                    misfit.harm,
                    f"{runs} have another '{name}': {misfit.text}",
                    misfit.line or change.draft(name),
                    _WAIT,
                    partial(_has_misfit, step, name, misfits),
                    misfit.is_legacy,
                )
    for name in (x for x in before.skippable if x not in after.skippable):
        text, advice = f"{title}: runs would no longer skip '{name}'", f"keep `skip {name}`, or"
        yield Difference(table, ORPHANS, text, "", f"{advice} {_WAIT}", partial(_skips, name))


def _is_at(step: StoredStep, _key: Key, run: Value) -> bool:
    return bool(run[w.POSITION] == step.position)


def _has_misfit(step: StoredStep, name: str, misfits: partial[Value], key: Key, run: Value) -> bool:
    return _is_at(step, key, run) and bool(misfits(run.get(name)))


def _skips(name: str, _key: Key, run: Value) -> bool:
    return w.skip_mark(name) in (run.get(w.SKIPPED) or {})


def _listed(names: Iterable[str]) -> str:
    return ", ".join(f"'{name.rstrip('?')}'" for name in names)


class _StepChange:
    """What has changed for the runs at one step of the old workflow."""

    def __init__(self, old: StoredWorkflow, new: StoredWorkflow, step: StoredStep) -> None:
        self._old, self._new, self._was = old, new, step
        self._steps = {other.stored: other for other in new.steps}
        self._now = self._steps.get(step.stored)
        self.variables = self._now.variables if self._now else {}

    def problems(self) -> Iterator[str]:
        was, now = self._was, self._now
        if now is None:
            yield "have lost that step" + ", whose call may have taken effect" * was.is_call
            return
        gone = [name for name in was.before if name not in now.before]
        lacking = [x for x in now.variables if x not in was.variables and x[0] != "_"]
        problems = {
            "would skip {}": [name for name in now.before if name not in was.before],
            "would repeat {}": [name for name in gone if name in self._steps],
            "may have passed the removed {}": [name for name in gone if name not in self._steps],
            "would compensate with {} without cause": [x for x in now.undos if x not in was.undos],
            "would not compensate with {}": [x for x in was.undos if x not in now.undos],
            "have not stored {}": lacking,
        }
        yield from (text.format(_listed(names)) for text, names in problems.items() if names)
        if not w.has_same_jobs(was.position, now.position):
            yield "must begin it again" + ", with a new call_key()" * was.is_call
        elif any(problems.values()):
            return
        elif now.variables.keys() - was.variables.keys():
            yield "have not begun the loop around it"
        elif was.undos != now.undos:
            yield "would compensate in another order"
        elif was.position != now.position:
            yield "would handle a failure differently" if was.is_call else "have a new condition"

    def draft(self, *retyped: str) -> str:
        """Return a renaming, or a move that repeats no step and compensates no skipped one."""
        was = self._was
        if renaming := self._renaming():
            return renaming
        target = self._target()
        if target is None:
            end = w.FAILED if was.in_undo else w.DONE
            move = end if end in self._new.ends else "…"
        elif self._now is None and not was.branch.startswith(target.branch):
            move = "…"
        else:
            ahead = [*self._steps][[*self._steps].index(target.stored) + 1 :]
            skipped = [name for name in ahead if name in was.before]
            skipped += [x for x in target.undos if x[-1] != "?" and x not in was.undos]
            skips = ", ".join(f"skip {name}" for name in skipped)
            values = ", ".join(self._values(target, retyped))
            move = target.name + f" [{skips}]" * bool(skips) + f" {{ {values} }}" * bool(values)
        return f"migrate N {{ convert workflow {self._new.name} {{ {was.stored} -> {move} }} }}"

    def _renaming(self) -> str:
        known = {step.stored for step in self._old.steps}
        for old in (step for step in self._old.steps if step.stored not in self._steps):
            for new in (step for step in self._new.steps if step.stored not in known):
                has_same_past = old.position.split()[1:] == new.position.split()[1:]
                if has_same_past and old.callee == new.callee:
                    return f"step {new.name} [was {old.stored}]"
        return ""

    def _target(self) -> StoredStep | None:
        """Return the first step that the runs have missed. A call under way keeps its job."""
        was, now = self._was, self._now
        if now is not None and (was.is_call or was.in_undo):
            return now
        open_steps = [
            step
            for step in self._new.steps
            if step.stored not in was.before and step.in_undo == was.in_undo
        ]
        if was.in_undo:
            pending = (step for step in open_steps if {*step.undos} <= {*was.undos})
            return max(pending, key=lambda step: len(step.undos), default=None)
        if now is not None:  # nothing tells whether a run would have taken another branch
            missed = (step for step in open_steps if step.stored in now.before)
            return next((step for step in missed if now.branch.startswith(step.branch)), now)
        aside = {step.stored for step in self._old.steps if was.stored not in step.before}
        return next((step for step in open_steps if step.stored not in aside), None)

    def _values(self, target: StoredStep, retyped: Iterable[str]) -> Iterator[str]:
        stays = w.has_same_jobs(self._was.position, target.position)
        for name in target.variables if stays else target.inputs:
            if name in retyped:
                yield f"{name}: …"
            elif name.startswith(w.UNDO_FLAG):
                yield from [f"{name}: true"] * (name.removeprefix(w.UNDO_FLAG) in self._was.undos)
            elif name not in self._was.variables:
                yield f"{name}: {'()' if target.variables.get(name, '').endswith('?') else '…'}"
