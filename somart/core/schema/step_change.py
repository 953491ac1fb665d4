"""Decides whether the runs at a step can continue in another version of a workflow. No I/O."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from copy import copy
from dataclasses import replace
from functools import cached_property

from ..model import workflow_spec as w
from ..model.stored_types import parse_type
from .difference import Impact
from .job_changes import callbacks
from .model import Schema, StoredStep
from .reshaping import Reshaping
from .type_changes import TypeChange, TypeChanges


def step_changes(old: Schema, new: Schema, table: str) -> list[StepChange]:
    """Return the change of each old step, if a table has the runs of a workflow in both schemas."""
    before, after = (x.tables[table].workflow if table in x.tables else None for x in (old, new))
    return [StepChange(old, new, table, step) for step in before.steps] if before and after else []


def _phrases(names_by_text: Mapping[str, Iterable[str]]) -> Iterator[str]:
    for text, names in names_by_text.items():
        if listed := ", ".join(f"'{name.rstrip('?')}'" for name in names):
            yield text.format(listed)


def _surplus(effects: Iterable[str], others: Iterable[str]) -> Counter[str]:
    """Return the effects that the `others` lack, or have under other conditions."""
    return Counter(map(w.effect_of, (Counter(effects) - Counter(others)).elements()))


def moved_ahead(was: StoredStep, now: StoredStep) -> Counter[str]:
    """Return the effects that have moved from above a step to below it, at least for some runs."""
    return _surplus(was.behind, now.behind) & _surplus(now.ahead, was.ahead)


def _normalized(step: StoredStep, equivalents: Mapping[str, str]) -> StoredStep:
    """Return a step with the digests of its code without passed defaults and renamed fields."""

    def plain(entries: Iterable[str]) -> tuple[str, ...]:
        return tuple(" ".join(equivalents.get(x, x) for x in entry.split()) for entry in entries)

    return replace(
        step,
        arguments=equivalents.get(step.arguments, step.arguments),
        behind=plain(step.behind),
        ahead=plain(step.ahead),
        conditions=plain(step.conditions),
        origins={name: equivalents.get(origin, origin) for name, origin in step.origins.items()},
        trailing=plain(step.trailing),
        undo_contents={name: plain(contents) for name, contents in step.undo_contents.items()},
        undo_code={name: plain(code) for name, code in step.undo_code.items()},
    )


class StepChange:
    """A step as it `was` in the workflow `old`, and as it is `now` in `new`, if it still exists."""

    def __init__(self, old: Schema, new: Schema, table: str, was: StoredStep) -> None:
        before, after = old.tables[table].workflow, new.tables[table].workflow
        assert before is not None
        assert after is not None
        self.old, self.new = before, after
        equivalents = dict(before.equivalents + after.equivalents)
        self.old_steps, self.new_steps = (
            {step.stored: _normalized(step, equivalents) for step in flow.steps}
            for flow in (before, after)
        )
        self.was = self.old_steps[was.stored]
        self.now = self.new_steps.get(was.stored)
        self._schemas, self._table = (old, new), table
        self._is_accepted = after.accepts_edit

    def if_accepted(self) -> StepChange:
        """Return the change as it would be judged if the new workflow had `accepts`."""
        accepted = copy(self)
        accepted._is_accepted = True
        return accepted

    def reshaping(self, variable: str) -> Reshaping:
        """Return how a variable is read at the new step, or else at any that it may be moved to."""
        steps = [self.now] if self.now and variable in self.now.variables else self.new.steps
        shape = next((step.shapes[variable] for step in steps if variable in step.shapes), {})
        old, new = self._schemas
        return Reshaping(old.types, new.types, self.was.shapes.get(variable, {}), shape)

    @property
    def continues_at(self) -> str:
        """The new position of the runs, or "" if it is unchanged or they cannot continue."""
        if self.now is None or self.now.position == self.was.position or any(self.problems()):
            return ""
        return self.now.position

    @property
    def has_other_call(self) -> bool:
        """Whether the stored arguments may mean something else to the new step."""
        was, now = self.was, self.now
        if now is None or not (was.is_call and now.is_call):
            return False
        if was.is_described and now.is_described:
            return (was.callee, was.arguments) != (now.callee, now.arguments)
        old, new = ({*schema.handlers[job].params[1:]} for schema, job in self._jobs(now))
        return was.callee != now.callee or old != new

    def _keeps_arguments(self, now: StoredStep) -> bool:
        """Return whether the stored jobs may go on, although the call has gained or changed some.

        A parameter that they lack gets its default. `job_changes.py` reports one that has none.
        """
        was = self.was
        if not (was.is_call and was.callee == now.callee):
            return False
        old, new = ({*schema.handlers[job].params[1:]} for schema, job in self._jobs(now))
        forms = {w.without_argument_count(step.position) for step in (was, now)}
        is_meant = self._is_accepted or not self.has_other_call
        has_same_parts = not (self._lacks_parts or self._has_other_results)
        return is_meant and has_same_parts and old <= new and len(forms) == 1

    @property
    def _lacks_parts(self) -> bool:
        """Whether an `all` has gained an `else` that can read what its runs have not stored."""
        was, now = self.was, self.now
        return now is not None and now.keeps_parts and was.is_described and not was.keeps_parts

    @cached_property
    def _has_other_results(self) -> bool:
        """Whether the parts that have ended may have results that the new step would misread."""
        if self.now is None or not (self.was.result and self.now.result):
            return False
        types = TypeChanges(self._schemas[0].types, self._schemas[1].types)
        old, new = (parse_type(step.result) for step in (self.was, self.now))
        return any(x.impact != Impact.WIDER_TYPE for x in types.between(old, new, TypeChange("")))

    @property
    def invalidates_jobs(self) -> bool:
        """Whether the new step cannot use the stored jobs, even if they have the same form."""
        return self.has_other_call or self._lacks_parts or self._has_other_results

    def _jobs(self, now: StoredStep) -> Iterator[tuple[Schema, str]]:
        for schema, step in zip(self._schemas, (self.was, now), strict=True):
            yield schema, w.queue_at(self._table, step.position)

    def keeps_jobs(self, target: StoredStep) -> bool:
        return w.has_same_jobs(self.was.position, target.position) and not self.invalidates_jobs

    def problems(self) -> Iterator[str]:
        """Yield why the runs cannot continue, each as the predicate of a sentence about them."""
        was, now = self.was, self.now
        if now is None:
            effect = ", whose call may have taken effect" if was.is_call else ""
            yield f"have lost that step{effect}"
        elif now.position != was.position or self._has_other_results:
            yield from self._of_order(now)
            yield from self._of_compensation(now)
            yield from self._of_variables(now)
            yield from self._of_jobs(now)

    def skipped(self, now: StoredStep) -> list[str]:
        """Return the steps that the runs had yet to take, and that lie behind them now."""
        return _moved_steps(now, self.new_steps, self.was, self.old_steps)

    def repeated(self, now: StoredStep) -> list[str]:
        """Return the steps that the runs may have passed, and that no longer lie behind them."""
        return _moved_steps(self.was, self.old_steps, now, self.new_steps)

    def _of_order(self, now: StoredStep) -> Iterator[str]:
        skipped, repeated = self.skipped(now), self.repeated(now)
        yield from _phrases({"would skip {}": skipped, "would repeat {}": repeated})
        if moved_ahead(self.was, now) and not repeated:
            yield "would repeat code that has moved below it"
        if moved_ahead(now, self.was) and not skipped:
            yield "would skip code that has moved above it"
        if self.skips_condition(now):
            yield "would skip a condition that has moved around it"
        yield from _phrases({"would skip code that has moved into {}": self.absorbing_undos(now)})

    def _new_conditions(self, now: StoredStep) -> set[str]:
        return {*now.conditions} - {*self.was.conditions} if self.was.is_described else set()

    def skips_condition(self, now: StoredStep) -> bool:
        """Return whether a condition that the runs had yet to test now lies behind them."""
        lost = Counter(self.was.ahead) - Counter(now.ahead)
        return any(self._new_conditions(now).intersection(w.conditions_of(x)) for x in lost)

    def absorbing_undos(self, now: StoredStep) -> list[str]:
        """Return the new blocks above a step with code that the runs had yet to reach.

        Only blocks in branches count: the runs would continue, and never run them.
        """
        lost, kept = _surplus(self.was.ahead, now.ahead), self.kept_undos(now)
        steps = {step.stored for step in self.old.steps if not step.in_undo}
        return [
            name
            for name in now.undos
            if name.endswith("?") and name not in kept and now.is_described
            if steps.intersection(now.undo_contents[name])
            or lost.keys() & map(w.effect_of, now.undo_code[name])
        ]

    def kept_undos(self, now: StoredStep) -> dict[str, str]:
        """Return the former names of the `undo` blocks above a step, by their present ones.

        The name of a block changes with its first step, or without steps with the step above it.
        A block that moves into a branch or out of one is another block.
        """
        was, kept = self.was, dict[str, str]()
        for name, contents in now.undo_contents.items():
            for former, others in was.undo_contents.items():
                if {*contents} & {*others} and former not in kept.values():
                    kept.setdefault(name, former)
        kept = {x: x for x in now.undos if x in was.undos and x not in kept.values()} | kept
        pairs = ((name, kept[name]) for name in now.undos if name in kept)
        return {name: old for name, old in pairs if name.endswith("?") == old.endswith("?")}

    def renamed_flags(self, now: StoredStep) -> dict[str, str]:
        """Return the former flags of the renamed blocks in branches, by their present ones."""
        renamed = ((x, old) for x, old in self.kept_undos(now).items() if x != old and x[-1] == "?")
        return {w.UNDO_FLAG + name[:-1]: w.UNDO_FLAG + old[:-1] for name, old in renamed}

    def _changed_undos(self, now: StoredStep) -> list[str]:
        was, kept = self.was, self.kept_undos(now)
        described = kept.items() if was.is_described and now.is_described else ()
        return [old for name, old in described if was.undo_code[old] != now.undo_code[name]]

    def mismatched_undos(self, now: StoredStep) -> list[str]:
        """Return the blocks that have lost a step, or have changed with the code that they undo."""
        was, changed = self.was, self._changed_undos(now)
        has_other_past = _past(was, self.old_steps) != _past(now, self.new_steps)
        if has_other_past and not self._is_accepted:
            return changed
        removed = self.old_steps.keys() - self.new_steps.keys()
        return [name for name in changed if not removed.isdisjoint(was.undo_contents[name])]

    def _of_compensation(self, now: StoredStep) -> Iterator[str]:
        was, kept = self.was, self.kept_undos(now)
        added = [name for name in now.undos if name not in kept]
        lost = [name for name in was.undos if name not in kept.values()]
        # A run lacks the flag of a block that is new in a branch, and so will never run it.
        known = {name.rstrip("?") for step in self.old.steps for name in step.undos}
        lost += [x for x in added if x[-1] == "?" and x[:-1] in known and x[:-1] not in lost]
        yield from _phrases(
            {
                "would compensate with {} without cause": [x for x in added if x[-1] != "?"],
                "would not compensate with {}": lost,
                "would compensate with a {} that may not undo their work": self.mismatched_undos(
                    now
                ),
            }
        )
        if not lost and (*kept.values(),) != was.undos:
            yield "would compensate in another order"
        if was.in_undo != now.in_undo:
            yield "would stop compensating" if was.in_undo else "would begin to compensate"

    def _of_variables(self, now: StoredStep) -> Iterator[str]:
        kept = self.kept_undos(now).keys()
        unused = {name for name, undos in now.carried.items() if kept.isdisjoint(undos)}
        unused |= self.renamed_flags(now).keys()
        lacking = [x for x in now.variables if x not in self.was.variables and x not in unused]
        yield from _phrases({"have not stored {}": [x for x in lacking if x[0] != "_"]})
        if any(name[0] == "_" for name in lacking):
            yield "have not begun the loop around it"

    def _of_jobs(self, now: StoredStep) -> Iterator[str]:
        was, keeps_arguments = self.was, self._keeps_arguments(now)
        if self.has_other_call and not keeps_arguments:
            call = "with other arguments" if was.callee == now.callee else f"and not '{now.callee}'"
            yield f"are calling '{was.callee}' {call}"
        if self._lacks_parts:
            yield "have not stored the items and results for its `else`"
        if self._has_other_results:
            yield "may have stored results of another type"
        if not (keeps_arguments or self.keeps_jobs(now)):
            yield "must begin it again" + (", with a new call_key()" if was.is_call else "")
        elif was.is_call:
            old, new = ({*callbacks(x, x.handlers[job])} for x, job in self._jobs(now))
            if old - new:
                yield "would handle a failure differently"

    def warnings(self, now: StoredStep) -> Iterator[str]:
        """Yield what may be wrong for the runs that continue, but cannot be decided."""
        was = self.was
        if not was.is_described and was.is_call:
            yield "keep their arguments, whose expressions Soma 0.4 has not recorded"
        if self.has_other_call:
            yield "keep the arguments that they have stored"
        if not was.is_described and now.keeps_parts:
            yield "may lack items and results in `error.parts`, which Soma 0.4 has not recorded"
        if not was.is_described and was.before != now.before:
            yield "may repeat or skip moved code, which Soma 0.4 has not recorded"
        if self._new_conditions(now):
            yield "have not been tested against the changed condition around it"
        changed = [x for x, origin in now.origins.items() if was.origins.get(x, origin) != origin]
        yield from _phrases({"keep {} as the other version has computed it": changed})
        yield from _phrases({"will compensate with the changed {}": self._changed_undos(now)})
        if was.is_described and _may_have_moved(was, self.old_steps, now, self.new_steps):
            yield "may repeat code that was removed above it and added below it in another form"
        if was.is_described and _may_have_moved(now, self.new_steps, was, self.old_steps):
            yield "may skip code that was removed below it and added above it in another form"


def _past(step: StoredStep, steps: Mapping[str, StoredStep]) -> object:
    calls = (steps[name] for name in step.before if steps[name].is_call)
    return step.behind, sorted((call.callee, call.arguments) for call in calls)


def _may_have_moved(
    was: StoredStep, old: Mapping[str, StoredStep], now: StoredStep, new: Mapping[str, StoredStep]
) -> bool:
    """Return whether something has gone from above a step while something is new below it.

    A conditional effect may be new to a run although its text is not, because the values that its
    condition reads can be computed differently.
    """
    removed = _surplus(was.behind, now.behind)
    is_removed = removed or {*was.before} - new.keys()
    is_added = _surplus(now.ahead, was.ahead) or new.keys() - old.keys() - {*now.before}
    conditional = {w.effect_of(entry) for entry in now.ahead if w.conditions_of(entry)}
    return bool((is_removed and is_added) or conditional & removed.keys())


def _moved_steps(
    was: StoredStep, old: Mapping[str, StoredStep], now: StoredStep, new: Mapping[str, StoredStep]
) -> list[str]:
    """Return the steps that have left the past of a step, also under a name without `was`."""
    gone = [old[name] for name in was.before if name not in now.before]
    names = {step.stored for step in gone}
    callees = {step.callee for step in gone if step.is_call and step.stored not in new}
    ahead = (step for name, step in new.items() if name not in now.before)
    return [
        step.stored
        for step in ahead
        if step.stored in names or (step.stored not in old and step.callee in callees)
    ]
