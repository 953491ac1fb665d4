"""A program that a watcher or an editor keeps between edits, with its analyses.

Each version is loaded as usual. If it differs from the kept one only inside bodies, these get their
new code in place, and all other nodes only their new positions. See design/compiler.md.
"""

from collections.abc import Iterable, Iterator
from copy import replace
from dataclasses import fields
from functools import cache, partial
from itertools import chain
from operator import attrgetter
from typing import Any

from .frontend import nodes as n
from .frontend.analysis_cache import AnalysisCache, Result, Tracker, WatchedNodes
from .frontend.ast_walk import children, walk
from .frontend.program import Program
from .frontend.source import NOWHERE, Span
from .resolve.code.bodies import Body, all_bodies
from .typecheck.program_types import forget_types, update_types

_set = object.__setattr__


class KeptProgram:
    """The latest version of a program that has loaded. It serves one thread at a time."""

    def __init__(self) -> None:
        self._code: _KeptCode | None = None
        self.is_edited = False
        """Whether the latest program has analyses from an earlier version."""

    def updated(self, new: Program) -> Program:
        """Return an equivalent of a newly loaded program. Earlier versions become unusable."""
        code, self._code = self._code, None  # in case the edit is interrupted
        self.is_edited = code is not None and code.take(new)
        self._code = code if code and self.is_edited else _KeptCode(new)
        return self._code.program


def _readings(program: Program) -> tuple[Program, ...]:
    return (program,) if program.sequential is None else (program, program.sequential)


class _KeptCode:
    """A program whose bodies can be replaced, and report which analyses read them."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self._tracker = Tracker(is_recording=True)
        cells = [*reading.all_cells for reading in _readings(program)]
        self._bodies = {id(body.root): body for cell in cells for body in all_bodies(cell)}
        self._inputs = {root: Result() for root in self._bodies}
        self._files = {source.path: Result() for source in program.sources}
        self._watch_files()
        for reading in _readings(program):
            _set(reading, "analyses", AnalysisCache(self._tracker))
        for body in self._bodies.values():
            self._watch(body.root)
        for cell in cells:
            self._watch_enclosing(cell)

    def _watch_files(self) -> None:
        for source in self.program.sources:
            _set(source, "note_read", partial(self._tracker.note, self._files[source.path]))

    def _watch(self, root: n.Node) -> None:
        """Record each way into a body: its statements, and the lists that `ast_walk` keeps."""
        for name in ("cached_children", "cached_nodes", "cached_text"):
            _set(root, name, None)
        walk(root)
        for name in ("statements", "cached_children", "cached_nodes"):
            if hasattr(root, name):
                nodes = WatchedNodes(getattr(root, name))
                nodes.tracker, nodes.code = self._tracker, self._inputs[id(root)]
                _set(root, name, nodes)

    def _watch_enclosing(self, node: n.Node) -> bool:
        """Return whether a node has a body, and then keep it from listing that body's nodes."""
        if id(node) in self._bodies:
            return True
        if has_body := any(list(map(self._watch_enclosing, children(node)))):
            _set(node, "cached_nodes", _CurrentNodes(node))
        return has_body

    def take(self, new: Program) -> bool:
        """Become a new version. Return False, and change nothing, unless only bodies differ."""
        comparison = _Comparison(self._bodies, self.program, new)
        if not comparison.has_same_declarations():
            return False
        owners = _SharedNodes(self._bodies, comparison.roots)
        replaced = owners.with_sharers(comparison.edited)
        comparison.move_spans()
        for kept, reading in zip(_readings(self.program), _readings(new), strict=True):
            _take_files(kept, reading)
        self._watch_files()
        for edited in (self._tracker.any_code, *(self._files[x.path] for x in comparison.files)):
            edited.changed = self._tracker.version + 1
        while True:
            self._tracker.version += 1
            for root in replaced:
                self._replace(self._bodies[root], comparison.roots[root])
            outdated = {*update_types(reading) for reading in _readings(self.program)}
            if not outdated:
                return True
            # Analyses rely on the type of a node never changing, so these need new nodes too.
            assert not outdated <= replaced
            replaced |= owners.with_sharers(outdated)

    def _replace(self, body: Body, new_root: n.Node) -> None:
        for reading in _readings(self.program):
            forget_types(reading, body)
        for name in type(new_root).kinds.keys() - {"span"}:
            _set(body.root, name, getattr(new_root, name))
        self._watch(body.root)
        self._inputs[id(body.root)].changed = self._tracker.version


class _CurrentNodes:
    """The `cached_nodes` of a node that has a body."""

    def __init__(self, node: n.Node) -> None:
        self._node = node

    def __iter__(self) -> Iterator[n.Node]:
        return chain([self._node], *map(walk, children(self._node)))


def _take_files(kept: Program, new: Program) -> None:
    """Give a program all that is not in its cells, and drop the tables that it has derived."""
    pairs = zip(kept.workflows, new.workflows, strict=True)
    own = {
        "cells": kept.cells,
        "analyses": kept.analyses,
        "sequential": kept.sequential,
        "workflows": tuple(replace(flow, node=earlier.node) for earlier, flow in pairs),
    }
    vars(kept).clear()
    vars(kept).update({field.name: getattr(new, field.name) for field in fields(new)} | own)


@cache
def _fields_of(kind: type[n.Node]) -> Any:
    return attrgetter("__class__", *kind.kinds)  # always a tuple


class _Comparison:
    """Compares a kept program with a new one. The keys are the ids of the roots of kept bodies.

    `roots` has the new root of each, and `edited` those whose code or text differs. `files` are
    the new sources that differ.
    """

    def __init__(self, bodies: dict[int, Body], kept: Program, new: Program) -> None:
        self._bodies, self._kept, self._new = bodies, kept, new
        self.roots: dict[int, n.Node] = {}
        self.edited: set[int] = set()
        self._spans: list[tuple[Span, Span]] = []
        texts = {source.path: source.text for source in kept.sources}
        self.files = {x for x in new.sources if x.text != texts.get(x.path)}

    def has_same_declarations(self) -> bool:
        kept, new = self._kept, self._new
        try:
            return _outline(kept) == _outline(new) and self._matches(_trees(kept), _trees(new))
        except RecursionError:
            return False

    def _matches(self, old: Any, new: Any) -> bool:
        kind = type(new)
        if kind is Span:
            self._spans.append((old, new))
            if old is NOWHERE or new is NOWHERE or old is None:
                return old is new
            return bool(old.source.path == new.source.path)
        if kind is tuple:
            if not isinstance(old, tuple) or len(old) != len(new):
                return False
            return all(map(self._matches, old, new))
        if type(old) is not kind:
            return False
        if not isinstance(new, n.Node):
            return bool(old == new)
        if id(old) in self._bodies:
            return self._is_same_body(old, new)
        values = _fields_of(type(new))
        return all(map(self._matches, values(old), values(new)))

    def _is_same_body(self, old: n.Node, new: n.Node) -> bool:
        """Compare a body. Only a block may differ, since other roots have no `statements`."""
        if id(old) in self.roots:  # the sequential reading shares it
            return self.roots[id(old)] is new
        self.roots[id(old)], values, start = new, _fields_of(type(new)), len(self._spans)
        if all(map(self._matches, values(old), values(new))) and all(
            a.text == b.text for a, b in self._spans[start:] if b.source in self.files
        ):
            return True
        self.edited.add(id(old))
        del self._spans[start:]
        return isinstance(new, n.Block) and self._matches(old.span, new.span)

    def move_spans(self) -> None:
        """Change the spans themselves, since the results of analyses have them too."""
        for old, new in self._spans:
            Span.__init__(old, new.source, new.start, new.end)


def _trees(program: Program) -> tuple[object, ...]:
    flows = tuple(flow.node for flow in program.workflows)
    return *(reading.cells for reading in _readings(program)), flows


def _outline(program: Program) -> tuple[object, ...]:
    """Return what decides a program besides its `_trees`."""
    paths = [source.path for source in program.sources]
    others = {name: digest for name, digest in program.inputs.items() if name not in paths}
    flows = [replace(flow, spans=frozenset()) for flow in program.workflows]
    return paths, others, [module.uses for module in program.modules], flows


class _SharedNodes:
    """Finds the bodies that share a node, before or after an edit. It has one type in all."""

    def __init__(self, bodies: dict[int, Body], new_roots: dict[int, n.Node]) -> None:
        self._nodes = {
            root: {*map(id, chain(_parameters(body), walk(body.root), walk(new_roots[root])))}
            for root, body in bodies.items()
        }

    def with_sharers(self, roots: Iterable[int]) -> set[int]:
        found, added = set[int](), set(roots)
        while added:
            found |= added
            nodes = {*self._nodes[root] for root in added}
            added = {root for root, own in self._nodes.items() if not own.isdisjoint(nodes)} - found
        return found


def _parameters(body: Body) -> tuple[n.Param, ...]:
    return body.handler.params if body.handler else ()
