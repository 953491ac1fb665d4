"""Rebuilds a program as it was when its table was recorded, by editing its source in memory.

Only the parts that a comparison needs are put back: the policies, or the names.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import count
from pathlib import Path

from ...flow.wording import IDENTIFIER
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.declarations.tenant_slots import NO_TENANT
from ...frontend.parser import parse
from ...frontend.program import Program, handlers_of, sections, slots_of
from ...frontend.source import Source, Span
from ...frontend.text_edits import Edit, apply_edits
from ...load import load_text
from ...resolve.annotations.claims import CLAIMS
from ..model_checker.machines.state_graph import state_names
from .slots import named_slots, written_cells
from .table import FORMAT, Table
from .table_file import recorded_routes

_NAME = re.compile(rf'(?m)^use .*|\brole\([^)]*\)|"\w+"|{IDENTIFIER.pattern}')
"""A name, or else an import, a role or a word in quotes, which a rename leaves as it is."""
_UNTITLED = re.compile(r"(?m)^policy +(?=\[|for )")
_NOT_CODE = re.compile(r'"(?:\\.|[^"\\\n])*"|//.*')


def _reloaded(program: Program, texts: Mapping[Source, str]) -> Program | None:
    """Return the program with other contents in some files, or None if that does not load."""
    contents = {source: texts.get(source, source.text) for source in program.sources}
    unsaved = {Path(source.path).resolve(): text for source, text in contents.items()}
    main = program.source
    return load_text(contents[main], main.path, unsaved, parser=parse).program


# --- Policies -------------------------------------------------------------------------------------


def with_recorded_policies(program: Program, recorded: Table) -> Program | None:
    """Return the program with the policies, the tenant and their helpers from a table."""
    cells, slots = written_cells(program), named_slots(program)
    numbers = count()  # The policies of a cell need different titles.
    added: dict[str, list[str]] = {}
    edits: list[tuple[Span, str]] = []

    def titled(_: re.Match[str]) -> str:
        return f'policy "{next(numbers)}" '

    for name, entry in recorded.slots.items():
        if name in slots and (cell := cells.get(slots[name][0].name)):
            added.setdefault(cell.name, []).append(_UNTITLED.sub(titled, entry.text))
            if slot := slots_of(cell).get(slots[name][1].name):
                edits.append((slot.span, _with_tenant(slot, entry.tenant)))
    for name, text in recorded.helpers.items():
        added.setdefault(name.rpartition(".")[0], []).append(text)
    for cell in cells.values():
        edits += ((part.span, "") for part in cell.sections if _is_replaced(cell, part, recorded))
        closing_brace = Span(cell.span.source, cell.span.end - 1, cell.span.end - 1)
        edits += ((closing_brace, f"\n{text}\n") for text in added.get(cell.name, ()))
    by_file: dict[Source, list[Edit]] = {}
    for span, text in edits:
        by_file.setdefault(span.source, []).append(Edit(span.start, span.end, text))
    return _reloaded(program, {file: apply_edits(file.text, x) for file, x in by_file.items()})


def _is_replaced(cell: n.Cell, part: n.Section, recorded: Table) -> bool:
    if isinstance(part, n.Handler | n.Const):
        return f"{cell.name}.{part.name}" in recorded.helpers
    return isinstance(part, n.Policy | n.Tenant)


def _with_tenant(slot: n.Slot, annotation: str) -> str:
    """Return the declaration of a slot with another `tenant(…)`, or with none."""
    kept = [x.span.text for x in slot.properties if x.name not in (n.TENANT, NO_TENANT)]
    listed = ", ".join(filter(None, [*kept, annotation]))
    return f"{slot.name}: {slot.type.span.text}" + (f" [{listed}]" if listed else "")


# --- Names ----------------------------------------------------------------------------------------


def likely_renames(program: Program, recorded: Table, current: Table) -> dict[str, str]:
    """Return the earlier name of each declaration that seems to have taken another's place."""
    # The routes of an earlier format have other lines, whose words cannot be counted off.
    before, after = (_names_in(x, recorded.format == FORMAT) for x in (recorded, current))
    groups, lost, renames = list(_name_groups(program)), before - after, {}
    for new, uses in sorted((after - before).items(), key=lambda word: word[0] in before):
        # If both names are declared side by side, the code has switched from one to the other.
        rivals = {*group for group in groups if new in group}
        olds = [old for old in lost if lost[old] == uses and old not in rivals]
        if rivals and olds:
            renames[new] = olds[0]
            del lost[olds[0]]
    return renames


def _names_in(table: Table, with_routes: bool) -> Counter[str]:
    """Count the words of a table's code, without those of strings, remarks and route headings."""
    texts = [*table.slots, *table.helpers, *table.helpers.values()]
    texts += (f"{name} {found.text}" for name, found in table.inputs.items())
    texts += (f"{entry.tenant}\n{entry.text}" for entry in table.slots.values())
    if with_routes:
        texts += (*table.shared.values(), *(x.text for x in recorded_routes(table).values()))
    return Counter(IDENTIFIER.findall(_NOT_CODE.sub("", "\n".join(texts))))


def _name_groups(program: Program) -> Iterator[set[str]]:
    """Yield the sets of names that can stand in each other's place.

    Claims and settings are not among them, because their names are known outside the program.
    """
    yield {slot.name for _, slot in named_slots(program).values()}
    yield {*program.variants}
    yield {cell.name for cell in program.all_cells}
    for name, record in program.records.items():
        if name != CLAIMS and not program.is_generated(name):
            yield {part.name for part in record.fields} - program.settings.keys()
    for cell in program.live:
        yield from ({*state_names(machine)} for machine in sections(cell, n.Machine))
        for handler in handlers_of(cell).values():
            variables = (x.name for x in walk(handler.body) if isinstance(x, n.Let))
            yield {*(param.name for param in handler.params), *variables}


def with_earlier_names(program: Program, renames: Mapping[str, str]) -> Program | None:
    # Only fields and states are named in strings. Any other such word may be a role.
    quoted = {part.name for record in program.records.values() for part in record.fields}
    for cell in program.live:
        quoted.update(*(state_names(machine) for machine in sections(cell, n.Machine)))
    words = {**renames, **{f'"{new}"': f'"{renames[new]}"' for new in quoted & renames.keys()}}

    def renamed(text: str) -> str:
        return _NAME.sub(lambda word: words.get(word[0], word[0]), text)

    return _reloaded(program, {source: renamed(source.text) for source in program.sources})
