"""The generated files of cells, by a key for all that they were generated from."""

from collections.abc import Mapping, Sequence
from typing import Any

from ...frontend.source import Source, Span
from ..cells.cell_modules import CellFiles, CellModules, GeneratedModule
from .parts import Part, ProgramParts

Position = tuple[Source, int]
StoredCell = tuple[list[tuple[int, int]], list[Any], dict[str, str]]
"""The locations of a cell's code, its modules and its data files, as plain data.

A location is the number of a part and of one of its spans, so it moves with that part.
"""


class CellCache:
    """Reuses `earlier` cells. `used` has those of the latest program, whether reused or new."""

    def __init__(self, earlier: Mapping[str, StoredCell]) -> None:
        self._earlier = earlier
        self.used: dict[str, StoredCell] = {}

    def files_of(self, cells: Sequence[CellModules]) -> list[CellFiles]:
        """Return the files of a program's cells, and generate only those that have a new key."""
        if not cells:
            return []
        program, files = ProgramParts(cells[0].context), []
        for cell in cells:
            key, parts = program.inputs_of(cell)
            if stored := self._earlier.get(key):
                files.append(_restored(stored, parts))
            else:
                files.append(cell.generate(split=True))
                stored = _stored(files[-1], parts)
            if stored:
                self.used[key] = stored
        return files


def _stored(files: CellFiles, parts: Sequence[Part]) -> StoredCell | None:
    """Return None if some code comes from none of the parts, since the key would not cover it."""
    numbers: dict[Position, int] = {}

    def located(table: Sequence[tuple[Any, Span]]) -> list[tuple[Any, int]]:
        return [(at, numbers.setdefault((x.source, x.start), len(numbers))) for at, x in table]

    modules = [(x.filename, x.text, located(x.lines), located(x.stages)) for x in files.modules]
    locations: dict[Position, tuple[int, int]] = {}
    for number, part in enumerate(parts):
        for at, span in enumerate(part.spans):
            if (position := (span.source, span.start)) in numbers:
                locations.setdefault(position, (number, at))
        if len(locations) == len(numbers):
            return [locations[position] for position in numbers], modules, files.data
    return None


def _restored(stored: StoredCell, parts: Sequence[Part]) -> CellFiles:
    locations, modules, data = stored
    spans = [parts[number].spans[at] for number, at in locations]

    def moved(table: Sequence[tuple[Any, int]]) -> tuple[tuple[Any, Span], ...]:
        return tuple([(at, spans[number]) for at, number in table])

    restored = [
        GeneratedModule(filename, text, moved(lines), moved(stages))
        for filename, text, lines, stages in modules
    ]
    return CellFiles(restored, data)
