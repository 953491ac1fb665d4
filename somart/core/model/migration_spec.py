"""The numbered migrations that a cell declares (design/schemas.md)."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from ..errors import SomaError
from .program_spec import Prop
from .slot_properties import CHANGES, LOGS
from .stored_types import REMOVED
from .workflow_spec import RUNTIME, generated_name

MIGRATIONS = "#migrations"
"""The suffix of the table that holds a cell's fence and the progress of its migrations."""
FENCE = "state"
"""The key of the fence."""
STAGING = "#staging"
"""The suffix of the table through which a migration moves rows that get another key."""
STAMP = "#migration"
"""The field and variant type that mark a converted row, see `migrations/stamps.py`."""
MACHINE, WORKFLOW = "machine", "workflow"
"""The properties of a `drop` that names no slot."""


class WrongVersion(SomaError):
    """This version of the program cannot use the stored data."""


class StartHookFailed(SomaError):
    """`on init()` has failed, and the program must not start."""


class ConversionSpec(NamedTuple):
    """`convert source(row: old) into target`. `method` computes a value of type `new`.

    `keeps` lists the fields that it copies unchanged, and `keyed` says that it also takes the key.
    `moves` has the old and new path of each copied field, or each old and new state.
    `inputs` has the slot, or "" for the key, and the type of each further parameter.
    The `kind` of a rewrite is "records", "keys", "state", "jobs" or "runs". For jobs, `old` and
    `new` name the handlers that have the parameters. For runs, `source` is their slot and `target`
    their workflow. `awaited` has each new state that waits for a job, and that job.
    If `new` belongs to a migration file, `later` is the type as which the row is read next.
    Jobs are converted `on_read` unless the program could then miss one, as `cancel` would.
    A backfill that allows a rollback has the stored names of the optional fields that it `fills`.
    """

    source: str
    target: str
    method: str = ""
    old: str = ""
    new: str = ""
    keeps: tuple[str, ...] = ()
    keyed: bool = False
    moves: tuple[tuple[str, str], ...] = ()
    inputs: tuple[tuple[str, str], ...] = ()
    kind: str = ""
    awaited: tuple[tuple[str, str], ...] = ()
    later: str = ""
    on_read: bool = False
    fills: tuple[str, ...] = ()


def unmarked(state: str) -> str:
    """Return the name of a state without the mark `REMOVED`."""
    return state.removesuffix(REMOVED)


def stranding(state: str, job: str) -> str:
    """Return why an entity cannot be moved to a state and, after a full stop, the way out."""
    return (
        f"'{state}' waits for the job `{job}`, which a migration does not enqueue. Move the"
        f" entities to another state, or to a new one whose timeout enters '{state}' with that job"
    )


class DropSpec(NamedTuple):
    """`drop name [props]`."""

    name: str
    props: tuple[Prop, ...] = ()

    @property
    def is_workflow(self) -> bool:
        return any(prop.name == WORKFLOW for prop in self.props)

    @property
    def is_machine(self) -> bool:
        """Whether it drops the states of a machine or workflow, and not a slot."""
        return any(prop.name in (MACHINE, WORKFLOW) for prop in self.props)

    @property
    def stored(self) -> str:
        """The name of its first table, without the cell."""
        return f"#machine.{self.name}" if self.is_machine else self.name

    def tables(self, cell_path: str) -> list[str]:
        """Return the names of its tables, that of its rows first."""
        suffixes = (".#history", ".#since") if self.is_machine else (*LOGS, CHANGES)
        names = [f"{cell_path}.{self.stored}{suffix}" for suffix in ("", *suffixes)]
        if self.is_workflow:  # not the runs themselves: an unfinished one prevents the start
            names.append(f"{cell_path}.{generated_name(self.name, 'runs')}{RUNTIME}")
        return names


class BackfillSlotSpec(NamedTuple):
    """`use name: type`. The slot is now called `slot`, in the cell with the stored path `cell`."""

    name: str
    cell: str
    slot: str
    type: str
    is_written: bool = False
    layout: Mapping[str, object] = {}
    """The indexes and plans of the backfill's queries, as keywords of a `SlotDecl`."""


class MigrationSpec(NamedTuple):
    """`migrate number [hold] { … }`.

    `rewrites` are the steps for all but the rows of Maps. `digests` identify it, the current one
    first. `irreversible` are the slots for which it has no way back, and `unwritable` those of
    them that accept no new row before it starts.

    Its `backfills` run before its other steps. `superseded_by` names a migration that changes their
    slots afterwards. It `waits_for` some migrations of other cells, by their paths and numbers.
    """

    number: int
    conversions: tuple[ConversionSpec, ...] = ()
    drops: tuple[DropSpec, ...] = ()
    hold: bool = False
    reverts: tuple[ConversionSpec, ...] = ()
    rewrites: tuple[ConversionSpec, ...] = ()
    digests: tuple[str, ...] = ()
    irreversible: tuple[str, ...] = ()
    unwritable: tuple[str, ...] = ()
    skip_rules: bool = False
    backfills: tuple[ConversionSpec, ...] = ()
    backfill_slots: tuple[BackfillSlotSpec, ...] = ()
    superseded_by: str = ""
    waits_for: tuple[tuple[str, int], ...] = ()

    @property
    def is_offline(self) -> bool:
        """Whether it has a step that cannot run beside requests."""
        return not all(step.on_read for step in self.rewrites)

    @property
    def is_rolling(self) -> bool:
        """Whether the previous version can serve beside this one until it starts."""
        return not (self.is_offline or self.irreversible or self.superseded_by)

    @property
    def only_fills(self) -> bool:
        """Whether the previous version can return after it, unless it has replaced a value."""
        return any(step.fills for step in self.backfills)

    @property
    def rekeyed(self) -> list[str]:
        """The slots whose keys it converts."""
        return [one.source for one in self.rewrites if one.kind == "keys"]

    @property
    def sources(self) -> list[str]:
        """The slots whose rows it converts, each once."""
        return list(dict.fromkeys(one.source for one in self.conversions))

    def steps(self, table: Callable[[str], str]) -> tuple[str, ...]:
        """Describe its steps in their order, given the stored name of each slot."""
        conversions = (
            f"convert {table(c.source)} into {table(c.target)}" for c in self.conversions
        )
        backfills = (f"backfill {table(step.source)} in batches" for step in self.backfills)
        return (*backfills, *conversions, *(f"drop {drop.stored}" for drop in self.drops))
