"""Compares two compiled versions of a program for their effect on data (`soma migrate --check`).

Each finding has a weight. "breaks" leaves stored data orphaned or misread. "stop" is safe as long
as old and new nodes never run together. "adds" allows a rolling upgrade and rollback, which
`somart.cluster.membership.program_fingerprint` enforces on the bus. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import repeat, zip_longest
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from somart.cluster.membership.program_fingerprint import difference, digests_of
from somart.errors import SomaError
from somart.executor.job_binding import bind_arguments
from somart.model.retry_policy import DONE, FAILED
from somart.model.slot_properties import rules_of
from somart.txn.job_outbox import Job

from .frontend import nodes as n
from .frontend.program import Program, sections
from .resolve.jobs import job_calls

if TYPE_CHECKING:
    from somart.model.program_spec import HandlerInfo
    from somart.txn.cell import Cell
    from somart.txn.program import ProgramSpec

Weight = Literal["breaks", "stop", "adds"]

_STRONG = "strong"
_FRESH = "back up the old cluster, restore into a fresh one that runs the new version"
_BOTH = "keep both for one version, and copy in `on init()`"
_DRAIN = "stop enqueuing it in one version, and change it once `soma calls list` shows none"
_STOP = "stop all nodes, then start them with the new version"


@dataclass(frozen=True, slots=True)
class MigrationFinding:
    """One difference, with its severity, description and an optional hint."""

    weight: Weight
    text: str
    hint: str = ""


class EnqueuedJob(NamedTuple):
    """A `later` in the cell `owner`. Cells are given by their paths."""

    owner: str
    cell: str
    handler: str
    argument_count: int


@dataclass(frozen=True, slots=True)
class _ProgramPair:
    old: ProgramSpec
    new: ProgramSpec

    def kept(self, slot: Any) -> bool:
        """Return whether a slot's data outlives the process, on disk or on other nodes."""
        return rules_of(slot.props).persistent or slot.shared

    def has_disk(self) -> bool:
        """Return whether the old version has a persistent slot, and so also persists states."""
        slots = (slot for cell in _cells(self.old).values() for slot in cell.soma_slots.values())
        return any(rules_of(slot.props).persistent for slot in slots)


def compare(
    old: ProgramSpec, new: ProgramSpec, jobs: Iterable[EnqueuedJob] = ()
) -> tuple[MigrationFinding, ...]:
    """Return the differences that affect data, sorted by severity and then by cell order.

    `jobs` are those that the old version enqueues.
    """
    programs = _ProgramPair(old, new)
    found = [*_compare_cells(programs), *_compare_variants(programs), *_first_log(programs)]
    found += dict.fromkeys(one for job in jobs for one in _compare_job(programs, job))
    refused = difference(digests_of(old), digests_of(new))
    if refused is not None and all(one.weight == "adds" for one in found):
        found.append(
            MigrationFinding("stop", f"nodes of both would not talk to each other: {refused}")
        )
    order: tuple[Weight, ...] = ("breaks", "stop", "adds")
    return tuple(sorted(found, key=lambda one: order.index(one.weight)))


def _cells(spec: ProgramSpec) -> dict[str, type[Cell]]:
    return {cell.soma_path: cell for cell in spec.all_cells if cell.soma_kind != "test"}


def _compare_cells(programs: _ProgramPair) -> Iterator[MigrationFinding]:
    old, new = _cells(programs.old), _cells(programs.new)
    for path, cell in old.items():
        if path in new:
            yield from _compare_scale(path, cell, new[path])
            yield from _compare_slots(programs, path, cell, new[path])
            yield from _compare_machines(programs, path, cell, new[path])
        else:
            yield from _removed_cell(programs, path, cell)
    for path, cell in new.items():
        if path not in old and (cell.soma_slots or cell.soma_machines):
            yield MigrationFinding("adds", f"cell '{path}' is new")


def _removed_cell(
    programs: _ProgramPair, path: str, cell: type[Cell]
) -> Iterator[MigrationFinding]:
    for slot in cell.soma_slots.values():
        if programs.kept(slot):
            yield MigrationFinding(
                "breaks",
                f"cell '{path}' is gone: what is in its slot '{slot.name}' would be orphaned",
                f"to rename a cell {_BOTH}",
            )
    for machine in cell.soma_machines.values():
        if machine.shared or programs.has_disk():
            yield MigrationFinding(
                "breaks",
                f"cell '{path}' is gone: instances of its machine '{machine.name}' would be "
                "orphaned",
                "keep the cell until none is needed any more",
            )


# --- scale ---------------------------------------------------------------------------------------


def _compare_scale(path: str, old: type[Cell], new: type[Cell]) -> Iterator[MigrationFinding]:
    before, after = old.soma_scale, new.soma_scale
    if before is None or after is None:
        if before is not None:
            yield MigrationFinding(
                "breaks", f"'{path}' is no longer scaled: each node would go its own way", _FRESH
            )
        elif after is not None:
            yield MigrationFinding(
                "stop",
                f"'{path}' is scaled now: its memory was each node's own until now",
                "start with the node whose data shall count, and join others with --discard-local",
            )
        return
    if before.consistency != after.consistency:
        strong = _STRONG in (before.consistency, after.consistency)
        text = f"consistency of '{path}': {before.consistency} is {after.consistency} now"
        yield MigrationFinding("breaks" if strong else "stop", text, _FRESH if strong else _STOP)
    if set(before.shards) != set(after.shards):
        was, now = (", ".join(scale.shards) or "none" for scale in (before, after))
        text = f"shard of '{path}': {was} is {now} now"
        yield MigrationFinding("breaks", f"{text}: keys would lie on the wrong nodes", _FRESH)
    for name in ("replicas", "tolerance"):
        one, other = getattr(before, name), getattr(after, name)
        if one != other:
            yield MigrationFinding("stop", f"{name} of '{path}': {one} is {other} now", _STOP)


def _first_log(programs: _ProgramPair) -> Iterator[MigrationFinding]:
    """Report a first strong cell: the Raft log is only created with a cluster (decision 013)."""
    old, new = (
        {path: c.soma_scale for path, c in _cells(spec).items() if c.soma_scale is not None}
        for spec in (programs.old, programs.new)
    )
    if not old or any(scale.consistency == _STRONG for scale in old.values()):
        return
    for path, scale in new.items():
        if scale.consistency == _STRONG and path not in old:
            text = f"'{path}' is the first strong cell: a cluster that runs has no log for it"
            yield MigrationFinding("breaks", text, _FRESH)
            return


# --- slots ---------------------------------------------------------------------------------------


def _compare_slots(
    programs: _ProgramPair, path: str, old: type[Cell], new: type[Cell]
) -> Iterator[MigrationFinding]:
    added = [name for name in new.soma_slots if name not in old.soma_slots]
    for name, slot in old.soma_slots.items():
        if not programs.kept(slot):
            continue
        after = new.soma_slots.get(name)
        if after is None:
            yield _removed_slot(path, slot, [new.soma_slots[other] for other in added])
        else:
            yield from _changed_slot(programs, path, slot, after)
    for name in added:
        if programs.kept(new.soma_slots[name]):
            yield MigrationFinding("adds", f"slot '{name}' of '{path}' is new")


def _removed_slot(path: str, slot: Any, added: list[Any]) -> MigrationFinding:
    alike = next((one.name for one in added if _same_type(one, slot)), None)
    hint = "keep it until nothing in it is needed any more"
    if alike is not None:
        hint = f"if '{alike}' is its new name, {_BOTH}"
    return MigrationFinding(
        "breaks", f"slot '{slot.name}' of '{path}' is gone: what is in it would be orphaned", hint
    )


def _changed_slot(
    programs: _ProgramPair, path: str, old: Any, new: Any
) -> Iterator[MigrationFinding]:
    where = f"slot '{old.name}' of '{path}'"
    if not _same_type(old, new) and not _holds_any(old.type_text, new.type_text):
        yield MigrationFinding(
            "breaks",
            f"{where}: {old.type_text} is {new.type_text} now, and what is stored stays as it is",
            f"give the new type to a slot with another name; {_BOTH}",
        )
    if not programs.kept(new):
        yield MigrationFinding(
            "breaks",
            f"{where} is no longer kept: what is in it would be orphaned",
            "leave its properties, or empty it first",
        )
        return
    before, after = _properties(old), _properties(new)
    for prop in sorted(before ^ after):
        verb = "gone" if prop in before else "new"
        yield MigrationFinding("stop", f"{where}: [{prop}] is {verb}", _STOP)


def _properties(slot: Any) -> set[str]:
    return {
        f"{prop.name}({', '.join(map(str, prop.args))})" if prop.args else prop.name
        for prop in slot.props
    }


def _normalize_type(type_text: str) -> str:
    return "".join(type_text.split())


def _same_type(one: Any, other: Any) -> bool:
    return _normalize_type(one.type_text) == _normalize_type(other.type_text)


def _holds_any(old: str, new: str) -> bool:
    """Return whether `new` is the same container type as `old` with `Any` as its value type."""
    kind, _, rest = _normalize_type(new).partition("<")
    before, _, inner = _normalize_type(old).partition("<")
    key, comma, _ = inner.rpartition(",")
    return kind == before and rest == f"{key}{comma}Any>"


# --- state machines -------------------------------------------------------------------------------


def _compare_machines(
    programs: _ProgramPair, path: str, old: type[Cell], new: type[Cell]
) -> Iterator[MigrationFinding]:
    for name, machine in old.soma_machines.items():
        if not (machine.shared or programs.has_disk()):
            continue
        after = new.soma_machines.get(name)
        if after is None:
            yield MigrationFinding(
                "breaks",
                f"machine '{name}' of '{path}' is gone: its instances would be orphaned",
                "keep it until none is needed any more",
            )
        else:
            yield from _changed_machine(f"machine '{name}' of '{path}'", machine, after)
    for name in new.soma_machines:
        if name not in old.soma_machines:
            yield MigrationFinding("adds", f"machine '{name}' of '{path}' is new")


def _changed_machine(where: str, old: Any, new: Any) -> Iterator[MigrationFinding]:
    for state in old.states:
        if state not in new.states:
            yield MigrationFinding(
                "breaks",
                f"{where}: instances in state '{state}' would be orphaned",
                f"keep '{state}' with an arrow out of it until no instance is left there",
            )
    if old.initial != new.initial:
        text = f"{where}: instances begin in '{new.initial}' now, in '{old.initial}' before"
        yield MigrationFinding("stop", text, _STOP)
    for state in new.states:
        if state not in old.states:
            yield MigrationFinding("adds", f"{where}: state '{state}' is new")
    before, after = (
        {(arrow.source, arrow.target): None for arrow in machine.arrows} for machine in (old, new)
    )
    for source, target in before:
        if (source, target) not in after and {source, target} <= {*new.states, "*"}:
            stuck = not any(one in (source, "*") for one, _ in after) and source != "*"
            hint = f"instances in '{source}' would stay there for ever" if stuck else ""
            yield MigrationFinding("stop", f"{where}: {source} -> {target} is gone", hint or _STOP)
    for source, target in after:
        if (source, target) not in before:
            yield MigrationFinding("adds", f"{where}: {source} -> {target} is new")


# --- jobs ----------------------------------------------------------------------------------------


def enqueued_jobs(program: Program) -> Iterator[EnqueuedJob]:
    """Yield the jobs that a program may enqueue."""
    paths = {id(cell): cell.name for cell in program.all_cells}
    for cell in program.all_cells:  # a cell precedes its interior
        for interior in sections(cell, n.Interior):
            paths |= {id(child): f"{paths[id(cell)]}.{child.name}" for child in interior.cells}
    for call in job_calls(program):
        if call.callee is not None and not call.cancels and call.caller.cell.kind != "test":
            owner, cell_path = paths[id(call.caller.cell)], paths[id(call.callee.cell)]
            yield EnqueuedJob(owner, cell_path, call.callee.name, len(call.node.args))


def _compare_job(programs: _ProgramPair, job: EnqueuedJob) -> Iterator[MigrationFinding]:
    old, new = _cells(programs.old), _cells(programs.new)
    if not (programs.has_disk() or old[job.owner].soma_scale):
        return  # its jobs end with the process anyway
    if job.owner not in new or not new[job.owner].soma_stores:
        yield MigrationFinding(
            "breaks",
            f"cell '{job.owner}' no longer enqueues jobs: its pending jobs would never run",
            "keep a `later` in it, even in an unused handler, until `soma calls list` shows none",
        )
    before = old[job.cell].soma_handlers
    after = new[job.cell].soma_handlers if job.cell in new else {}
    where = f"job '{job.handler}' of '{job.cell}'"
    if job.handler not in after:
        text = f"{where}: its handler is gone, so pending jobs would never run"
        yield MigrationFinding("breaks", text, _DRAIN)
        return
    for name in (job.handler + DONE, job.handler + FAILED):
        if name in before and name not in after:
            text = f"{where}: its callback '{name}' is gone, so pending jobs would never run"
            yield MigrationFinding("breaks", text, _DRAIN)
        elif name in after and name not in before:
            yield MigrationFinding("adds", f"{where}: its callback '{name}' is new")
    was, now = before[job.handler], after[job.handler]
    if was.outside and not now.outside and job.handler + DONE in before.keys() & after.keys():
        text = f"{where} is no longer [outside], so '{job.handler}{DONE}' would not be called"
        yield MigrationFinding("breaks", text, _DRAIN)
    yield from _compare_parameters(where, was, now, job.argument_count)


def _compare_parameters(
    where: str, old: HandlerInfo, new: HandlerInfo, count: int
) -> Iterator[MigrationFinding]:
    """Bind a pending job's arguments as the runtime would. Each is its old name and type."""
    args = [*zip(old.params, old.types or repeat(""), strict=False)][:count]
    try:
        bound = bind_arguments(new, Job("", old.name, args, 0, 0, params=old.params[:count]))
    except SomaError as error:
        text = f"{where}: pending jobs would never run, because {error.message}"
        hint = "keep the old parameters and make new ones optional (`T?`), or add a new handler"
        yield MigrationFinding("breaks", text, hint)
        return
    for name, declared, arg in zip_longest(new.params, new.types, bound):
        if arg not in args:
            if name not in old.params:
                yield MigrationFinding("adds", f"{where}: its optional parameter '{name}' is new")
        elif not _accepts(declared or "", arg[1]):
            text = f"{where}: pending jobs would pass '{arg[0]}: {arg[1]}' to '{name}: {declared}'"
            yield MigrationFinding("breaks", text, _DRAIN)
        elif arg[0] != name:
            text = f"{where}: pending jobs pass '{arg[0]}' to '{name}', which is in its position"
            yield MigrationFinding("adds", text)


def _accepts(new: str, old: str) -> bool:
    """Return whether a parameter of type `new` takes every value of type `old`, if it is known."""
    new, old = _normalize_type(new), _normalize_type(old)
    if new.endswith("?"):
        new, old = new[:-1], old.removesuffix("?")
    is_wider = new == old.partition("<")[0] or (new, old) == ("Float", "Int")
    return new in ("", "Any", old) or not old or is_wider or _holds_any(old, new)


# --- variants ------------------------------------------------------------------------------------


def _compare_variants(programs: _ProgramPair) -> Iterator[MigrationFinding]:
    """Report removed variants, whose stored values would match no arm."""
    stored = [
        _normalize_type(slot.type_text)
        for cell in _cells(programs.old).values()
        for slot in cell.soma_slots.values()
        if programs.kept(slot)
    ]
    for variant, kind in programs.old.variants.items():
        if variant not in programs.new.variants and any(str(kind) in text for text in stored):
            yield MigrationFinding(
                "breaks",
                f"variant '{variant}' of '{kind}' is gone: stored values of it match no arm",
                "keep it until no value of it is stored any more",
            )
