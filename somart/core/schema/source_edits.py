"""The edits of a program that Soma proposes when it does not fit the stored data. No I/O.

Decisions inspect their classes and fields. `source_of` writes one when it is printed:

    Rename("field", "units", "qty", "Int")  →  units: Int [was qty]
    ConvertKeys("orders", "Int")            →  migrate N { convert keys orders(key: Int) { … } }
"""

from collections.abc import Iterator
from typing import Literal, assert_never

from ..base.lazy_dataclass import Frozen

UNDECIDED = "…"
"""Stands for the code that the user has to write."""


class Rename(Frozen):
    """Declares that `name` was called `former`. Only a slot and a field have a `type`.

    A "case" is a variant or a state. A "member" is a field or a variant whose declaration is
    abbreviated. A "table" is shown only by its annotation, and has no `name`.
    """

    kind: Literal[
        "cell", "type", "handler", "machine", "step", "slot", "field", "case", "member", "table"
    ]
    name: str
    former: str
    type: str = ""


class AddDefault(Frozen):
    """Gives a new field a default `value`."""

    name: str
    type: str
    value: str


class ConvertRows(Frozen):
    slot: str
    old_type: str


class ConvertKeys(Frozen):
    slot: str
    old_type: str


class ConvertJobs(Frozen):
    handler: str
    old_parameters: frozendict[str, str]


class ConvertState(Frozen):
    machine: str
    old_state: str


class ConvertWorkflow(Frozen):
    """Moves the runs at `old_step` to `new_step`, with new `values` for some variables."""

    workflow: str
    old_step: str
    new_step: str
    skipped_steps: tuple[str, ...] = ()
    values: frozendict[str, str] = frozendict()


class Drop(Frozen):
    name: str
    annotation: Literal["", "encrypted", "machine", "workflow"]


MigrationStep = ConvertRows | ConvertKeys | ConvertJobs | ConvertState | ConvertWorkflow | Drop
SourceEdit = Rename | AddDefault | MigrationStep

type Advice = str | SourceEdit | tuple[Advice, ...]
"""Prose that may quote edits, such as `("delete its rows by ", Drop("orders", ""))`."""

_RENAMES = {
    "cell": "cell {name} [was {former}]",
    "type": "cell type {name} [was {former}]",
    "handler": "on {name}(…) [was {former}]",
    "machine": "state {name} [was {former}]",
    "step": "step {name} [was {former}]",
    "slot": "{name}: {type} […, was {former}]",
    "field": "{name}: {type} [was {former}]",
    "case": "{name} [was {former}]",
    "member": "{name} … [was {former}]",
    "table": "[was {former}]",
}


def edits_in(advice: Advice) -> Iterator[SourceEdit]:
    """Yield the edits that some advice quotes, in order."""
    if isinstance(advice, tuple):
        for clause in advice:
            yield from edits_in(clause)
    elif not isinstance(advice, str):
        yield advice


def format_advice(advice: Advice) -> str:
    """Return advice as it is printed, with each edit in backticks."""
    if isinstance(advice, tuple):
        return "".join(map(format_advice, advice))
    return advice if isinstance(advice, str) else f"`{source_of(advice)}`"


def source_of(edit: SourceEdit) -> str:
    """Return an edit as Soma source."""
    match edit:
        case Rename(kind, name, former, declared):
            return _RENAMES[kind].format(name=name, former=former, type=declared)
        case AddDefault(name, declared, value):
            return f"{name}: {declared} = {value}"
        case ConvertRows(slot, old_type):
            step = f"convert {slot}(old: {old_type}) {{ {UNDECIDED} }}"
        case ConvertKeys(slot, old_type):
            step = f"convert keys {slot}(key: {old_type}) {{ {UNDECIDED} }}"
        case ConvertJobs(handler, parameters):
            step = f"convert jobs {handler}({_listed(parameters)}) {{ {UNDECIDED} }}"
        case ConvertState(machine, state):
            step = f"convert state {machine} {{ {state} -> {UNDECIDED} }}"
        case ConvertWorkflow(workflow, old_step, target, skipped_steps, values):
            if skipped_steps:
                target += f" [{', '.join(f'skip {name}' for name in skipped_steps)}]"
            if values:
                target += f" {{ {_listed(values)} }}"
            step = f"convert workflow {workflow} {{ {old_step} -> {target} }}"
        case Drop(name, annotation):
            step = f"drop {name} [{annotation}]" if annotation else f"drop {name}"
        case _:
            assert_never(edit)
    return f"migrate N {{ {step} }}"


def _listed(members: frozendict[str, str]) -> str:
    return ", ".join(f"{name}: {member}" for name, member in members.items())
