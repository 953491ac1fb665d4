"""What the passes share: the program, the manifest, the property table, and cached walks."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.program import Program, handlers_of, sections, slots_of
from ..manifest import Manifest
from ..resolve.bodies import Body
from ..resolve.name_resolution import Resolution, resolve
from .slot_properties import PropertyTable, property_table


@dataclass(frozen=True)
class CheckContext:
    """One run of the checker."""

    program: Program
    manifest: Manifest

    @cached_property
    def resolution(self) -> Resolution:
        """What the program's names and calls mean."""
        return resolve(self.program)

    @cached_property
    def bodies(self) -> tuple[Body, ...]:
        """All that runs, cell by cell, the assertions of test cells included."""
        return tuple(self.resolution.bodies())

    @cached_property
    def properties(self) -> PropertyTable:
        return property_table(self.program)

    @cached_property
    def checkers(self) -> tuple[n.Cell, ...]:
        return tuple(c for c in self.program.cells if c.kind == "checker")

    @cached_property
    def handler_names(self) -> frozenset[str]:
        """The handlers of all cells, those of interiors included."""
        return frozenset(h for cell in self.program.all_cells for h in handlers_of(cell))

    @cached_property
    def machines(self) -> tuple[n.Machine, ...]:
        """The lifecycles of all cells, those of interiors included."""
        return tuple(m for cell in self.program.all_cells for m in sections(cell, n.Machine))

    @cached_property
    def slot_names(self) -> frozenset[str]:
        """The slots of all cells, those of interiors included."""
        return frozenset(s for cell in self.program.all_cells for s in slots_of(cell))

    def nodes(self, root: n.Node) -> tuple[n.Node, ...]:
        """All nodes of a tree; the same tree is walked once."""
        return self.resolution.written(root)


def error(code: str, kind: str, message: str, node: n.Node, fix: str, **more: str) -> Diagnostic:
    """A counted error at a node; `more` may hold a hint."""
    return Diagnostic(code, Severity.ERROR, message, node.span, kind, fix=fix, **more)  # type: ignore[arg-type]


def warning(code: str, message: str, node: n.Node, fix: str) -> Diagnostic:
    """A warning of the reference, counted in the tally."""
    return Diagnostic(code, Severity.WARNING, message, node.span, fix=fix)


def proven(code: str, message: str, node: n.Node, notes: Sequence[str] = ()) -> Diagnostic:
    """A `✓ …` note, which the tally leaves out."""
    fix = "nothing to do: this is proven"
    return Diagnostic(
        code, Severity.NOTE, message, node.span, fix=fix, notes=tuple(notes), counted=False
    )


def advice(code: str, message: str, node: n.Node, fix: str, hint: str | None = None) -> Diagnostic:
    """Advice of ours, outside the tally (codes `A…`)."""
    return Diagnostic(code, Severity.WARNING, message, node.span, fix=fix, hint=hint, counted=False)
