"""Drafts the migration for the runs at a step that cannot continue. No I/O."""

from collections import Counter
from collections.abc import Collection, Iterator
from functools import partial

from ..model import workflow_spec as w
from .model import StoredStep
from .source_edits import UNDECIDED, ConvertWorkflow, Rename
from .step_change import StepChange, moved_ahead


def draft(change: StepChange, *retyped: str) -> Rename | ConvertWorkflow:
    """Return a renaming or a move. A move that could repeat or skip anything is left open."""
    return _renaming(change) or _move(change, retyped)


def _renaming(change: StepChange) -> Rename | None:
    def likeness(step: StoredStep) -> object:
        return step.before, step.undos, step.callee, step.in_undo, w.form_at(step.position)

    for old in (step for step in change.old.steps if step.stored not in change.new_steps):
        for new in (step for step in change.new.steps if step.stored not in change.old_steps):
            if likeness(old) == likeness(new):
                return Rename("step", new.name, old.stored)
    return None


def _move(change: StepChange, retyped: Collection[str]) -> ConvertWorkflow:
    was, target = change.was, change.now or _successor(change)
    move_to = partial(ConvertWorkflow, change.new.name, was.stored)
    if target is None:
        end = w.FAILED if was.in_undo else w.DONE
        has_work = was.ahead or not was.is_described or (was.in_undo and was.undos)
        return move_to(end if end in change.new.ends and not has_work else UNDECIDED)
    loses_compensation = change.mismatched_undos(target) or change.absorbing_undos(target)
    if loses_compensation or change.skips_condition(target) or not _is_exact(change, target):
        return move_to(UNDECIDED)
    kept = change.kept_undos(target)
    unpassed = [name for name in target.undos if name[-1] != "?" and name not in kept]
    skipped = (*change.repeated(target), *unpassed)
    return move_to(target.name, skipped, frozendict(_values(change, target, retyped)))


def _successor(change: StepChange) -> StoredStep | None:
    """Return the first step that the runs at a removed step have not passed."""
    was = change.was
    steps = [x for x in change.new.steps if x.stored not in was.before and x.in_undo == was.in_undo]
    if was.in_undo:
        pending = (step for step in steps if {*step.undos} <= {*was.undos})
        return max(pending, key=lambda step: len(step.undos), default=None)
    aside = {step.stored for step in change.old.steps if was.stored not in step.before}
    return next((step for step in steps if step.stored not in aside), None)


def _is_exact(change: StepChange, target: StoredStep) -> bool:
    """Return whether a move, which skips the passed steps, runs all remaining code just once."""
    was, repeated = change.was, change.repeated(target)
    if target is not change.now:
        old, new = (sorted(map(w.effect_of, step.behind)) for step in (was, target))
        is_in_place = was.is_described and old == new
        return is_in_place and not repeated and was.branch.startswith(target.branch)
    if was.is_call and not change.keeps_jobs(target):  # its call may have taken effect
        return False
    bypassed = Counter(*change.new_steps[name].trailing for name in repeated)
    is_unknown = repeated and not was.is_described
    moved = Counter(map(w.effect_of, target.ahead)) if is_unknown else moved_ahead(was, target)
    return moved == bypassed and not (change.skipped(target) or moved_ahead(target, was))


def _values(
    change: StepChange, target: StoredStep, retyped: Collection[str]
) -> Iterator[tuple[str, str]]:
    names = target.variables if change.keeps_jobs(target) else target.inputs
    for name in names:
        if name in retyped:
            yield name, UNDECIDED
        elif former := change.renamed_flags(target).get(name):
            yield name, f"old.{former}"
        elif name.startswith(w.UNDO_FLAG):
            if name.removeprefix(w.UNDO_FLAG) in change.was.undos:
                yield name, "true"
        elif name not in change.was.variables:
            yield name, "()" if target.variables.get(name, "").endswith("?") else UNDECIDED
