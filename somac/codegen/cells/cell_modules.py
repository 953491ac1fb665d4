"""Renders the two modules of a top-level cell, each with the imports that it uses.

    cell Shop { memory { … }  on buy() { … } }

becomes `class Shop(_ShopBase)` in `shop.py`, with what the user wrote, and `class _ShopBase(Cell)`
in `_shop_base.py`, with the specifications, queries and helper methods. Its plans are data, in
`_shop_plans.json`.
"""

import ast
import re
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import NamedTuple

from somart.core.base.lazy_dataclass import Frozen

from ...frontend import nodes as n
from ...frontend.program import sections
from ...frontend.source import Source
from ..descriptions.plan_file import PLANS
from ..lowering import ModuleContext
from ..python.nesting_limits import check_nesting
from ..python.stage_marks import StageTable, stage_table, unmarked
from ..python.templates import LineTable, render, render_mapped
from .cell_classes import CellLowering

_OUTSIDE_STRINGS = re.compile(r"""[^"']*(?:"[^"\\]*"(?!")[^"']*)*""")
"""Matches the start of a line if each string in it is simple and has ended."""
_DOCSTRING = re.compile(r'\n +""".*?"""', re.DOTALL)

_Imports = list[tuple[str, list[str]]]
"""Modules, each with the names to import from it."""


class GeneratedModule(Frozen):
    """A generated Python file. `lines` maps its lines to source spans, where they have one."""

    filename: str
    text: str
    lines: LineTable = ()
    stages: StageTable = ()


class _Classes:
    """The rendered classes of one module."""

    def __init__(self, text: str, lines: LineTable) -> None:
        self.marked, self.text, self.lines = text, unmarked(text), lines

    def __add__(self, other: _Classes) -> _Classes:
        offset = self.text.count("\n")
        moved = ((line + offset, span) for line, span in other.lines)
        return _Classes(self.marked + other.marked, (*self.lines, *moved))

    def uses(self, name: str) -> bool:
        """Return whether the code refers to a global name. Only doubtful cases are parsed."""
        text, is_mentioned = self._code, False
        # A match takes the rest of its line, which may be very long, and is just as doubtful.
        for mention in re.finditer(rf"{name}(?<![\w.\"']{name})(?![\w=\"']).*", text):
            before = text[text.rfind("\n", 0, mention.start()) : mention.start()]
            if _OUTSIDE_STRINGS.fullmatch(before):
                return True
            is_mentioned = True
        return is_mentioned and name in self._names

    @cached_property
    def _code(self) -> str:
        return _DOCSTRING.sub("", self.text)

    @cached_property
    def _names(self) -> set[str]:
        return {node.id for node in ast.walk(ast.parse(self.text)) if isinstance(node, ast.Name)}


class CellFiles(NamedTuple):
    """What is generated for a top-level cell. `data` has the JSON files, by name."""

    modules: list[GeneratedModule]
    data: dict[str, str]


class CellModules:
    """Lowers a top-level cell and its interior cells. Until `generate`, they are only declared."""

    def __init__(self, cell: n.Cell, context: ModuleContext, runtime: str) -> None:
        self.cell, self.context, self._runtime = cell, context, runtime
        self.lowerings = [CellLowering(context, inner) for inner in _cells_postorder(cell)]
        self._name = context.routines.names.of(cell).module

    def generate(self, split: bool) -> CellFiles:
        """Lower the code, and return the files. Without `split`, there is no private module."""
        self._classes = [lowering.lower() for lowering in self.lowerings]
        plans = self.context.plans.text()
        self._data = {f"_{self._name}_plans.json": plans} if plans else {}
        return CellFiles(self._modules(split), self._data)

    def _modules(self, split: bool) -> list[GeneratedModule]:
        bases, cells = self._rendered("cell_base.py.j2"), self._rendered("cell.py.j2")
        title = f"Cell {self.cell.name} of {file_name(self.cell.span.source)}."
        app: _Imports = [(".program", ["App"])]
        if not split:
            return [self._module(self._name, title, bases + cells, [], app)]
        private = f"_{self._name}_base"
        subclasses = [cell.class_name for cell in self._classes if bases.uses(cell.class_name)]
        derived = f"The specifications, queries and helper methods of `{self._name}.py`."
        imported = [cell.base_name for cell in self._classes]
        if cells.uses(PLANS):
            imported.append(PLANS)
        own: _Imports = [(f".{private}", imported)]
        return [
            self._module(private, derived, bases, [], [*app, (f".{self._name}", subclasses)]),
            self._module(self._name, title, cells, own, []),
        ]

    def _rendered(self, template: str) -> _Classes:
        text, lines = render_mapped(template, cells=self._classes)
        check_nesting(unmarked(text), lines, self.cell.span)
        paths = {source.path for source in self.context.routines.program.sources}
        # A rule that the prover suggests is in no source file.
        located = ((at, x if x.source.path in paths else self.cell.span) for at, x in lines)
        return _Classes(text, tuple(located))

    def _module(
        self, name: str, title: str, classes: _Classes, local: _Imports, type_only: _Imports
    ) -> GeneratedModule:
        context = self.context
        offered = context.imports.union(*(cell.runtime_names() for cell in self._classes))
        used = set(filter(classes.uses, offered))
        has_bases = not local
        plan_file = next(iter(self._data), "") if has_bases else ""
        if plan_file:
            used.add("std")
        runtime: _Imports = [
            (self._runtime, list(used - {"enforced_rules"})),
            (f"{self._runtime}.core.executor", list(used & {"enforced_rules"})),
        ]
        types, has_decimals = context.parameters.types.imports(context.annotations)
        local = [*local, (".types", list(filter(classes.uses, types)))]
        groups = [runtime + local] if self._runtime.startswith(".") else [runtime, local]
        head = render(
            "cell_imports.py.j2",
            title=title,
            plan_file=plan_file,
            decimals=has_decimals and classes.uses("Decimal"),
            groups=list(map(_sorted, groups)),
            type_imports=_sorted(type_only),
            subclasses=any(names for _, names in type_only[1:]),
        )
        whole = _Classes(head, ()) + classes
        stages = stage_table(whole.marked, context.routines.program.sources)
        return GeneratedModule(f"{name}.py", whole.text, whole.lines, stages)


def _sorted(imports: Sequence[tuple[str, list[str]]]) -> _Imports:
    """Return the imports that have names, in the order of ruff's rule I001."""
    return sorted((module, sorted(names, key=_import_order)) for module, names in imports if names)


def _cells_postorder(cell: n.Cell) -> Iterable[n.Cell]:
    """Yield a cell and its interior cells, children before their parents."""
    for interior in sections(cell, n.Interior):
        for child in interior.cells:
            yield from _cells_postorder(child)
    yield cell


def _import_order(name: str) -> tuple[int, str]:
    """Sort as ruff's rule I001 does: constants, then classes, then the rest."""
    is_constant = name.isupper() and len(name) > 1
    return (0 if is_constant else 1 if name[0].isupper() else 2, name.lower())


def file_name(source: Source) -> str:
    """Return the name of a source file without its directory."""
    return source.path.rsplit("/", 1)[-1]
