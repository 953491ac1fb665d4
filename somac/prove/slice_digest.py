"""A digest of all that the proofs of a program depend on, so that other edits keep them valid."""

from __future__ import annotations

import hashlib
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.decimals import has_decimals
from ..manifest import Manifest
from ..resolve.routes import START_HOOKS
from .steps import cone_of
from .verdicts import ProgramModel


def slice_digest(model: ProgramModel, manifest: Manifest) -> str:
    """Return a digest of the program without layout, tests and code that no property depends on."""
    context, program = model.context, model.context.program
    read = (name for one in model.properties for name in one.run.tables_read)
    cone = set(cone_of(model.steps, read, len(context.tables.by_name)))
    steps = [
        step
        for step in model.steps
        if step.body is not None and any(w.table.name in cone for w in step.run.now.writes)
    ]
    roots = [
        body for body in context.graph.bodies if body.kind == "rule" or body.name in START_HOOKS
    ]
    roots += (step.body for step in steps if step.body is not None)
    needed = {id(body.root) for body in context.graph.reachable(roots)}

    def blanked(section: n.Section) -> n.Section:
        if isinstance(section, n.Handler | n.Every | n.After | n.Test):
            return section if id(section.body) in needed else replace(section, body=n.Block(()))
        return section

    cells = [
        replace(cell, sections=tuple(map(blanked, cell.sections)))
        for cell in program.cells
        if cell.kind != "test"
    ]
    digits = [node.digits for cell in cells for node in walk(cell) if isinstance(node, n.Float)]
    entries = [(step.name, step.is_call) for step in steps]
    settings = program.edition, has_decimals(program), manifest.verify, manifest.serve.types
    text = repr((cells, digits, entries, settings, sorted(context.fully_listed)))
    return hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()
