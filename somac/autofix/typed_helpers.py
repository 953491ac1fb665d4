"""Declares the types of a call in a generic handler that would otherwise lose them.

    on _page<T>(rows: List<T>) { … }    becomes    on _page(rows: List<Line>) { … }

A handler that is public or has other calls stays, and the call goes to a copy, `_page_line`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.program import Program
from ..frontend.source import Source, Span
from ..frontend.text_edits import Edit, apply_edits
from ..typecheck import infer
from ..typecheck.conversions import action_for
from ..typecheck.declarations import Declarations
from ..typecheck.model import Type, affects_results
from ..typecheck.precision.lossy_calls import LossyCall, lossy_calls
from .fixes import Fix

_HEAD = re.compile(r"on\s+(\w+)\s*<[^>]*>")
_CALLED = re.compile(r"(?:\w+\.)*(\w+)")


def typed_helper_fixes(program: Program) -> Iterator[list[tuple[str, Fix]]]:
    """Yield the fixes for each instance, with their paths. They only work together."""
    types = infer(program.sequential or program)
    written = {
        node.body.span: node
        for module in program.modules
        for node in walk(module, lambda node: not isinstance(node, n.Handler))
        if isinstance(node, n.Handler) and node.type_params
    }
    if written and types.are_enforced:
        for call in lossy_calls(types):
            handler = written[call.instance.body.root.span]
            edits = _edits(types.declarations, handler, call)
            if edits and edits.keys().isdisjoint(program.imports.libraries):
                listed = " and ".join(map(str, call.instance.bound.values()))
                message = f"specialized '{handler.name}' for {listed} in"
                yield [
                    (
                        file.path,
                        Fix("type", f"{message} {file.path}", _line(file, own[0]), tuple(own)),
                    )
                    for file, own in edits.items()
                ]


def _line(file: Source, edit: Edit) -> int:
    return Span(file, edit.start, edit.end).line


def _edits(
    declarations: Declarations, handler: n.Handler, call: LossyCall
) -> dict[Source, list[Edit]]:
    span, file = handler.span, handler.span.source
    instance, uses, is_only, compares = call
    names = _TypeNames(declarations, handler.name.title().replace("_", "") + "Row", compares)
    bound = {name: names.of(kind) for name, kind in instance.bound.items() if kind.kind != "Never"}
    if not bound or not names.are_exact:
        return {}
    if not all(declarations.program.imports.sees(file, owner) for owner in names.files):
        return {}  # an import would add that file's cells to every program that uses this one
    edits: dict[Source, list[Edit]] = {}
    if is_only and handler.name.startswith("_"):
        edits[file] = [Edit(span.start, span.end, _specialized(handler, handler.name, bound))]
    else:
        is_private = all(body.cell is instance.body.cell for body, _ in uses)
        name = _copy_name(declarations.program, handler, bound, is_private)
        for _, node in uses:
            called = _CALLED.match(node.site.source.text, node.site.start)
            if not (isinstance(node, n.Call) and called and called[1] == handler.name):
                return {}  # stored jobs and subscribers know the handler by its name
            edits.setdefault(node.site.source, []).append(Edit(*called.span(1), name))
        if (copy := _specialized(handler, name, bound)) not in file.text:
            indent = file.text[: span.start].rpartition("\n")[2]
            gap = " " if indent.strip() else f"\n\n{indent}"
            edits.setdefault(file, []).append(Edit(span.end, span.end, gap + copy))
    for record in names.records:
        edits.setdefault(file, []).append(Edit(len(file.text), len(file.text), f"\n{record}\n"))
    return edits


def _copy_name(
    program: Program, handler: n.Handler, bound: Mapping[str, str], is_private: bool
) -> str:
    """Return the name of an earlier copy, or one that no handler has."""
    words = re.findall(r"[A-Z]+[a-z\d]*", " ".join(bound.values()).replace("?", " Optional"))
    stem = "_".join([handler.name, *map(str.lower, words)])
    name = stem = f"_{stem.removeprefix('_')}" if is_private else stem
    text, number = handler.span.source.text, 1
    while name in program.handlers and _specialized(handler, name, bound) not in text:
        number += 1
        name = f"{stem}{number}"
    return name


def _specialized(handler: n.Handler, name: str, bound: Mapping[str, str]) -> str:
    """Return the source of a handler under a name, with some type parameters replaced."""
    span, text = handler.span, handler.span.source.text
    head = _HEAD.search(text, span.start)
    assert head is not None
    remaining = ", ".join(x for x in handler.type_params if x not in bound)
    edits = {Edit(head.start(1), head.end(), f"{name}<{remaining}>" if remaining else name)}
    for node in walk(handler):
        start = node.span.start
        if isinstance(node, n.TypeRef) and node.name in bound:
            given = bound[node.name].removesuffix("?") if node.optional else bound[node.name]
            edits.add(Edit(start, start + len(node.name), given))
        elif isinstance(node, n.Call) and node.name == handler.name:
            edits.add(Edit(start, start + len(node.name), name))
    return apply_edits(text[: span.end], edits)[span.start :]


class _TypeNames:
    """Writes types as source. `records` declares those of literals, which have no name.

    `files` declare the named types. Unless they `are_exact`, declaring them could change a value.
    """

    def __init__(self, declarations: Declarations, stem: str, completes: bool) -> None:
        self._completes = completes  # whether the purpose of the fix is to add omitted fields
        self._declarations, self._stem = declarations, stem
        self._taken = {cell.name for cell in declarations.program.all_cells}
        self.records: list[str] = []
        self.files: set[Source] = set()
        self.are_exact = True

    def of(self, kind: Type) -> str:
        self.are_exact &= not (kind.is_cut_off or kind.inexact or kind.is_outcome)
        if kind.dynamic or kind.kind in ("Unit", "Lambda"):
            return "Any"
        if kind.absence:
            return f"{self.of(kind.present)}?"
        if kind.members:
            return self._union(kind)
        if kind.fields:
            return self._record(kind, kind.fields)
        if kind.item is None or kind.is_response:
            words, cells = re.findall(r"\w+", str(kind)), self._declarations.program.all_cells
            self.files |= {cell.span.source for cell in cells if cell.name in words}
            return str(kind)
        if kind.parts:
            self.are_exact &= not any(map(affects_results, kind.parts))
            return "List"  # no declaration has the types of a tuple's parts
        key = f"{kind.key or 'String'}, " if kind.kind == "Map" else ""
        return f"{kind.kind}<{key}{self.of(kind.item)}>"

    def _union(self, kind: Type) -> str:
        """Return the record among the members of a union that all the others fit."""
        self.are_exact &= all(member.kind != "Map" for member in kind.members)
        for member in kind.members:
            if member.kind == "Record" and not self._declarations.misfit(kind, member):
                self.are_exact &= not self._converts(kind, member)
                return self.of(member)
        self.are_exact = False
        return "Any"

    def _converts(self, union: Type, record: Type) -> bool:
        """Return whether a value of a union would change if it were passed as a record."""
        for value, wanted in self._declarations.paired_parts(union, record):
            if wanted.kind == "Record" and (fields := self._declarations.fields(value)) is not None:
                if (
                    self._declarations.completed(wanted.name) - fields.keys()
                    and not self._completes
                ):
                    return True
            elif action_for(self._declarations, value, wanted):
                return True
        return False

    def _record(self, kind: Type, fields: Mapping[str, Type]) -> str:
        name, number = self._stem, 1
        while name in self._taken:
            number += 1
            name = f"{self._stem}{number}"
        self._taken.add(name)
        declared = []
        for field, value in fields.items():
            wire, is_omitted = self._declarations.layouts.field(kind, field)
            self.are_exact &= not (is_omitted or value.omissible)
            note = "" if wire == field else f' [wire("{wire}")]'
            declared.append(f"{field}: {self.of(value)}{note}")
        self.records.append(f"cell type {name} {{ {', '.join(declared)} }}")
        return name
