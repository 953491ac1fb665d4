"""Finds the waiting jobs that a program would not run as they were meant. No I/O."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import partial

from ..errors import SomaError
from ..model.job_parameters import bind_arguments
from ..model.program_spec import HandlerInfo
from ..model.retry_policy import DONE, FAILED
from ..model.stored_types import TypeName, parse_type
from ..model.workflow_spec import (
    generated_name,
    in_steps,
    is_generated,
    is_of_step,
    split_role,
    without_digest,
)
from ..storage.rows import Key
from ..txn.outbox.job_outbox import ANSWER
from ..values import Value
from .difference import Difference, Impact
from .model import Schema, Signature
from .source_edits import Advice, ConvertJobs, Rename, SourceEdit
from .type_changes import TypeChange, TypeChanges, ValueTest

_DRAIN = "stop enqueuing it in one version, and change it once `soma calls list` shows none"
_FINISH = "keep it as it was until `soma calls list` shows no such job"

JobTest = Callable[[dict[str, Value]], bool]


def job_differences(
    old: Schema, new: Schema, table: str, stems: Mapping[str, str]
) -> Iterator[Difference]:
    """Yield the differences for the jobs in an outbox that both schemas have.

    `stems` has the new names of the jobs of workflow steps.
    """
    moved = tuple(_migrated_workflows(old, new))
    for stored, count in old.tables[table].calls:
        if stored.startswith(moved):
            continue
        stem, role = split_role(stored)
        now = new.handlers.get(stems.get(stem, stem) + role)
        if now is not None or not is_of_step(stored):  # else its run is reported
            yield from _JobComparison(old, new, table, stored, count).differences(now)


def _migrated_workflows(old: Schema, new: Schema) -> Iterator[str]:
    """Yield the prefix of the jobs of each workflow that a migration drops or gives new ids.

    It deletes or converts the jobs of ended and waiting runs. Any other run prevents the start.
    """
    for table, source in new.rekeyed_runs.items():
        if source.is_after(old):
            yield table.removesuffix("runs")
    for table in new.migrated(old.migrations) - new.tables.keys():
        path, is_machine, name = table.partition(".#machine.")
        if is_machine:
            yield f"{path}.{generated_name(name, '')}__"


def positions(old: Signature, new: Signature, count: int) -> list[int | None]:
    """Return which argument of a waiting job each new parameter gets. Raises SomaError."""
    types = tuple("Any?" if name in new.optional else "Any" for name in new.params)
    info = HandlerInfo(new.name, new.params, "", types=types)
    bound = bind_arguments(info, old.params[:count], range(count))
    return [*bound, *[None] * (len(new.params) - len(bound))]


class _JobComparison:
    """The comparison for the jobs of one handler that have `count` arguments."""

    def __init__(self, old: Schema, new: Schema, table: str, stored: str, count: int) -> None:
        self._old = old
        self._new = new
        self._table = table
        self._stored = stored
        self._count = count
        self._was = old.handlers[stored]

    def differences(self, now: Signature | None) -> Iterator[Difference]:
        if now is None:
            text = "its handler was removed, so pending jobs would never run"
            yield self._difference(Impact.ORPHANED_DATA, text, self._renaming())
            return
        yield from self._callbacks(now)
        try:
            bound = positions(self._was, now, min(self._count, len(self._was.params)))
        except SomaError as error:
            text = f"pending jobs would never run, because {error.message}"
            advice = "keep the old parameters and make new ones optional (`T?`), or "
            # They wait for another version.
            yield self._difference(Impact.ORPHANED_DATA, text, advice=(advice, self._conversion()))
            return
        is_reordered = any(at not in (location, None) for location, at in enumerate(bound))
        if is_reordered and not is_generated(now.name):
            text = "pending jobs of version 0.1 would pass their arguments in the old order"
            yield self._difference(Impact.MISREAD_DATA, text, test=_lacks_names, is_legacy=True)
        for location, at in enumerate(bound):
            if at is not None:
                yield from self._argument(at, now, location)
        yield from self._result(now)

    def _conversion(self) -> Advice:
        params = frozendict((x, _type_at(self._was, at)) for at, x in enumerate(self._was.params))
        name = self._new.handlers.get(self._stored, self._was).name
        return "convert the arguments by ", ConvertJobs(name, params)

    def _renaming(self) -> Rename | None:
        added = [one for name, one in self._new.handlers.items() if name not in self._old.handlers]
        alike = [one for one in added if one.params == self._was.params]
        heir = min(alike, key=lambda one: one.name != self._was.name, default=None)
        if heir is None or is_generated(self._was.name):  # no source declares a generated handler
            return None
        return Rename("handler", heir.name, self._stored.removeprefix(f"{heir.cell}."))

    def _callbacks(self, now: Signature) -> Iterator[Difference]:
        before, after = callbacks(self._old, self._was), callbacks(self._new, now)
        for suffix in (suffix for suffix in before if suffix not in after):
            text = f"its callback '{now.name}{suffix}' was removed, so pending jobs would never run"
            yield self._difference(Impact.ORPHANED_DATA, text)
        if self._was.outside and not now.outside and DONE in before and DONE in after:
            text = f"it is no longer [outside], so '{now.name}{DONE}' would not be called"
            yield self._difference(Impact.MISREAD_DATA, text)

    def _argument(self, at: int, now: Signature, location: int) -> Iterator[Difference]:
        """Yield how the argument `at` of a waiting job differs from the parameter that gets it."""
        name, declared = now.params[location], _type_at(now, location)
        given = _type_at(self._was, at)
        old, new = parse_type(given), parse_type(declared)
        if not given or (old.name, new.name) == ("Int", "Float"):
            return
        converted = self._new.converted_since(self._old) if is_generated(now.name) else {}
        changes = TypeChanges(self._old.types, self._new.types, converted)
        param = f"'{self._was.params[at]}: {given}'"
        whole = TypeChange(f"pending jobs would pass {param} to '{name}: {declared}'")

        for change, affects in changes.with_tests(old, new, whole):
            test = partial(_has_argument, at, affects)
            if change.converted_by:
                text = f"{change.text}, so it is read through migration {change.converted_by}"
                difference = self._difference(Impact.COMPATIBLE, text, test=test, advice="")
                yield replace(difference, is_converted=True)
                continue
            # A new parameter may be meant to take over the field.
            if change.is_dropped_on_read and len(now.params) <= len(self._was.params):
                text = f"{change.text}, so pending jobs run without it"
                yield self._difference(Impact.COMPATIBLE, text, test=test, advice="")
                continue
            difference = self._difference(
                change.impact, change.text, change.fix, test, self._conversion(), change.is_legacy
            )
            yield replace(difference, subject=change.subject)

    def _result(self, now: Signature) -> Iterator[Difference]:
        """Yield how the callback would misread a result that the other version has stored."""
        old, new = _result_type(self._old, self._was), _result_type(self._new, now)
        if "Any" in (old.name, new.name) or is_generated(now.name):  # see `StepChange`
            return
        whole = TypeChange(f"its stored results are {old}, and '{now.name}{DONE}' takes {new}")
        changes = TypeChanges(self._old.types, self._new.types).with_tests(old, new, whole)
        for change, affects in changes:
            if change.impact not in (Impact.MISREAD_DATA, Impact.UNSUPPORTED_VALUE):
                continue
            test = partial(_has_result, affects)
            difference = self._difference(
                change.impact, change.text, change.fix, test, _FINISH, change.is_legacy
            )
            yield replace(difference, can_wait=False)

    def _difference(
        self,
        impact: Impact,
        text: str,
        fix: SourceEdit | None = None,
        test: JobTest | None = None,
        advice: Advice = _DRAIN,
        is_legacy: bool = False,
    ) -> Difference:
        params = list(self._was.params[: self._count])
        name = without_digest(self._stored)  # `old` may have continued jobs of earlier versions

        def affects(_key: Key, row: Value) -> bool:
            if without_digest(f"{row['cell']}.{row['handler']}") != name or row["cancelled"]:
                return False
            is_such = len(row["args"]) == self._count and row.get("params", params) == params
            return is_such and (test is None or test(row))

        text = f"job '{self._was.name}' of '{self._was.cell}': {text}"
        if is_generated(self._was.name):
            text = in_steps(text)
            advice = _FINISH if advice else ""
        return Difference(self._table, impact, text, fix, advice, affects, is_legacy)


def callbacks(schema: Schema, handler: Signature) -> list[str]:
    """Return the suffixes of the callbacks that a job's handler has."""
    names = {one.name for one in schema.handlers.values() if one.cell == handler.cell}
    return [suffix for suffix in (DONE, FAILED) if handler.name + suffix in names]


def _result_type(schema: Schema, handler: Signature) -> TypeName:
    """Return the type as which the callback of an `[outside]` handler takes its result."""
    name = handler.cell, handler.name + DONE
    done = next((x for x in schema.handlers.values() if (x.cell, x.name) == name), None)
    return parse_type(_type_at(done, -1) if done and done.params and handler.outside else "")


def _has_argument(at: int, affects: ValueTest, row: dict[str, Value]) -> bool:
    return bool(affects(row["args"][at]))


def _has_result(affects: ValueTest, row: dict[str, Value]) -> bool:
    return row["stage"] == ANSWER and bool(affects(row["told"]))


def _lacks_names(row: dict[str, Value]) -> bool:
    return "params" not in row


def _type_at(handler: Signature, at: int) -> str:
    return (handler.constrained or handler.types)[at] if handler.types else ""
