"""A compiled program: its cell classes and everything that was declared beside them."""

from __future__ import annotations

import sys
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, wraps
from pathlib import Path
from typing import Any, cast

from ..model.program_spec import (
    PYTHON_FOLDER,
    Exposure,
    ManifestSpec,
    SettingSpec,
    SourceMap,
    StorageFacts,
)
from ..model.stored_types import (
    StoredField,
    StoredRecord,
    StoredSum,
    StoredTypes,
    without_constraints,
)
from ..model.wire_form import WireForm
from .slots.file_store import loaded
from .stored_callers import StoredCallers
lazy from ..model.catalogues import Catalogue, Template
lazy from .cell import Cell


class DeferredCells(Sequence["type[Cell]"]):
    """The test cells of a package, whose modules are imported when they are first listed."""

    def __init__(self, load: Callable[[], Sequence[type[Cell]]]) -> None:
        self._load = load

    def __len__(self) -> int:
        return len(self._load())

    def __getitem__(self, index: Any) -> Any:
        return self._load()[index]


@dataclass(frozen=True)  # a package offers it as `PROGRAM`, so it is an ordinary dataclass
class ProgramSpec:
    """A whole program. `cells` are the top-level cells of every kind but test, in source order."""

    name: str
    cells: tuple[type[Cell], ...]
    tests: Sequence[type[Cell]] = ()
    manifest: ManifestSpec = field(default_factory=ManifestSpec)
    source_map: SourceMap = field(default_factory=SourceMap)
    variants: Mapping[str, Any] = field(default_factory=dict)
    package: str | None = None
    app_class: Callable[..., Any] | None = None
    promises: Mapping[str, Sequence[str]] = field(default_factory=dict)
    records: Mapping[str, tuple[tuple[str, str], ...]] = field(default_factory=dict)
    """The fields and declared field types of each record type, by name."""
    decimals: bool = False
    """Whether the type name `Decimal` is validated, rather than documentation."""

    modules: str = ""
    """The directory of the Python modules of a program that was compiled in memory."""
    project: str = ""
    """The directory of such a program's soma.toml, or of its lone file."""

    states_edition: bool = False
    """Whether soma.toml states the edition, which confirms that older data may be opened."""
    storage: StorageFacts = field(default_factory=StorageFacts)
    exposure: Exposure = field(default_factory=Exposure)
    comments: Mapping[str, str] = field(default_factory=dict)
    """The doc comments for OpenAPI, by `Cell`, `Cell.handler`, `Type` and `Type.field`."""
    catalogues: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """The arguments of each `Catalogue`, by its language tag in lower case."""
    typed_messages: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """The declared type and the currency of the amounts and times in each message's template."""
    has_external_calls: bool = False
    """Whether it has anything that a test double can replace."""
    state_rules: tuple[tuple[str, str, tuple[str, ...]], ...] = ()
    """The fields of each `StateRule`."""
    proved_rules: tuple[tuple[str, str, str], ...] = ()
    """The fields of each `ProvedRule`."""
    proofs: frozenset[str] = frozenset()
    """The rules that are proved for the sources of a program that was compiled in memory."""
    settings: tuple[SettingSpec, ...] = ()
    setting_values: Mapping[str, Any] | None = field(default=None, repr=False)
    env_file: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The variables of `.env`, or in tests of `.env.test`."""
    file_links: Sequence[Sequence[Any]] = ()
    """What `soma eval` needs to link the sources of `source_map` again, in their order."""
    main_cell: str = ""
    """The name of the cell with the option `main`, if there is one."""

    @property
    def loaded_tests(self) -> Sequence[type[Cell]]:
        """The test cells that an app of this program has: none, until `with_tests`."""
        return () if isinstance(self.tests, DeferredCells) else self.tests

    def with_tests(self) -> ProgramSpec:
        """Return the program with its test cells imported."""
        return replace(self, tests=tuple(self.tests))

    @cached_property
    def types(self) -> StoredTypes:
        """The record and sum types, with their stored names and defaults."""
        facts, former = self.storage, self.storage.former_names
        variants: dict[str, list[StoredRecord]] = {}
        for key, owner in self.variants.items():
            name, fields = key.rpartition(".")[2], self._fields("", facts.payloads.get(key, ()))
            stored = former.get(qualified := f"{owner}.{name}", name)
            variant = StoredRecord(name, stored, fields, wire=facts.wire_names.get(qualified))
            variants.setdefault(owner, []).append(variant)
        records = {
            name: StoredRecord(
                name, former.get(name, name), self._fields(name, own), name in facts.patches
            )
            for name, own in self.records.items()
        }
        sums = {name: StoredSum(former.get(name, name), (*own,)) for name, own in variants.items()}
        return StoredTypes(
            records,
            sums,
            self.decimals,
            facts.formats,
            strict=True,
            wire=facts.wire_options,
            labels=facts.labels,
            helps=facts.helps,
            groups=facts.groups,
            multiline=facts.multiline,
            currencies=facts.currencies,
            currency_fields=facts.currency_fields,
            catalogues={tag: Catalogue(**content) for tag, content in self.catalogues.items()},
            typed_messages=[(Template(x), kinds) for x, kinds in self.typed_messages.items()],
        )

    def _fields(self, record: str, fields: tuple[tuple[str, str], ...]) -> tuple[StoredField, ...]:
        facts, found = self.storage, []
        for name, declared in fields:
            key, plain = f"{record}.{name}", without_constraints(declared)
            stored, default = facts.former_names.get(key, name), facts.field_defaults.get(key)
            constrained = facts.constrained.get(key, "" if declared == plain else declared)
            found.append(StoredField(name, stored, plain, default, constrained))
        return tuple(found)

    @cached_property
    def derived(self) -> dict[Hashable, Any]:
        """The results of the `per_spec` functions."""
        return {}

    @cached_property
    def to_wire(self) -> WireForm:
        """The conversion of values that leave the program."""
        return WireForm(self.types, loaded)

    @cached_property
    def callers(self) -> StoredCallers:
        """The conversion of the callers that jobs and runs store."""
        return StoredCallers(self.types, self.exposure.claims)

    @property
    def python_folder(self) -> str:
        """The directory of the Python modules that the handlers call."""
        return self.modules or str((self.folder or Path()) / PYTHON_FOLDER)

    @property
    def folder(self) -> Path | None:
        """The package directory, or None for a program that was compiled in memory."""
        file = getattr(sys.modules.get(self.package or ""), "__file__", None)
        return None if file is None else Path(file).parent

    @cached_property
    def batched_handlers(self) -> frozenset[str]:
        """The handlers with an `each`, by the `Cell.handler` under which their jobs are stored."""
        handlers = ((cell, info) for cell in self.all_cells for info in cell.soma_handlers.values())
        return frozenset(
            info.was or f"{cell.soma_path}.{info.name}" for cell, info in handlers if info.steps
        )

    @cached_property
    def live(self) -> tuple[type[Cell], ...]:
        """The top-level plain and agent cells."""
        return tuple(cell for cell in self.cells if cell.soma_kind == "cell")

    @cached_property
    def all_cells(self) -> tuple[type[Cell], ...]:
        """All cells including interior ones, depth first, with test cells last."""
        found: list[type[Cell]] = []

        def walk(cell: type[Cell]) -> None:
            found.append(cell)
            for child in cell.soma_children:
                walk(child)

        for cell in (*self.cells, *self.loaded_tests):
            walk(cell)
        return tuple(found)

    @property
    def has_interior(self) -> bool:
        """Whether a live cell has an interior, whose handlers `soma run` can then call."""
        return any(cell.soma_children for cell in self.live)

    def cell_at(self, path: str) -> type[Cell]:
        """Return the cell with a path as the source writes it, such as "Shop.Till"."""
        *above, name = path.split(".")
        cells = (*self.cells, *self.loaded_tests)
        for step in above:
            cells = tuple(*c.soma_children for c in cells if c.soma_name == step)
        return next(cell for cell in cells if cell.soma_name == name)

    def cell(self, name: str) -> type[Cell] | None:
        """Return the first top-level cell with this Soma name, or None."""
        return next((cell for cell in self.cells if cell.soma_name == name), None)


def per_spec[*Args, R](
    derive: Callable[[ProgramSpec, *Args], R],
) -> Callable[[ProgramSpec, *Args], R]:
    """Share a function's results among the apps of a program, such as those of its tests."""

    @wraps(derive)
    def shared(spec: ProgramSpec, *args: *Args) -> R:
        if (key := (derive, args)) not in spec.derived:
            spec.derived[key] = derive(spec, *args)
        return cast(R, spec.derived[key])

    return shared


def served_cell(spec: ProgramSpec) -> type[Cell] | None:
    """Return the first cell with `on request`, else with a route, else with any handler.

    The cell with the option `main` counts as the first of the program.
    """
    with_handlers = [cell for cell in spec.live if cell.soma_handlers]
    with_handlers.sort(key=lambda cell: cell.soma_name != spec.main_cell)
    with_request = (
        cell
        for cell in with_handlers
        if (one := cell.soma_handlers.get("request")) and not one.inner
    )
    routed = (cell for cell in with_handlers if any(h.route for h in cell.soma_handlers.values()))
    return next(iter((*with_request, *routed, *with_handlers)), None)
