"""Code whose bodies can be replaced in place, and report which analyses have read them.

See "Keeping a program between edits" in design/compiler.md.
"""

from collections.abc import Iterator, Mapping, Sequence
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

_set = object.__setattr__
_SCALARS = frozenset({str, int, bool, type, type(None)})


class KeptCode:
    """The `readings` of a program, which may share nodes. `bodies` are by the ids of roots."""

    def __init__(self, readings: Sequence[Program]) -> None:
        self.readings = readings
        self._tracker = Tracker(is_recording=True)
        cells = [*reading.all_cells for reading in readings]
        self.bodies = {id(body.root): body for cell in cells for body in all_bodies(cell)}
        self._inputs = {root: Result() for root in self.bodies}
        self._files = {source.path: Result() for source in readings[0].sources}
        self._watch_files()
        for reading in readings:
            _set(reading, "analyses", AnalysisCache(self._tracker))
        for body in self.bodies.values():
            self._watch(body.root)
        for cell in cells:
            self._watch_enclosing(cell)

    def _watch_files(self) -> None:
        for source in self.readings[0].sources:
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
        if id(node) in self.bodies:
            return True
        if has_body := any(list(map(self._watch_enclosing, children(node)))):
            _set(node, "cached_nodes", _CurrentNodes(node))
        return has_body

    def compare(self, readings: Sequence[Program]) -> Comparison | None:
        """Return how a new version differs, or None unless only bodies do."""
        comparison = Comparison(self.bodies, self.readings, readings)
        return comparison if comparison.has_same_declarations() else None

    def take(self, comparison: Comparison) -> None:
        """Take the positions and the files of a new version. `replace_bodies` must follow."""
        comparison.move_spans()
        for kept, new in zip(self.readings, comparison.new, strict=True):
            _take_files(kept, new)
        self._watch_files()
        for edited in (self._tracker.any_code, *(self._files[x.path] for x in comparison.files)):
            edited.changed = self._tracker.version + 1

    def replace_bodies(self, new_roots: Mapping[int, n.Node]) -> None:
        """Begin a version in which some `bodies` have the code of other roots."""
        self._tracker.version += 1
        for key, new_root in new_roots.items():
            root = self.bodies[key].root
            for name in type(new_root).kinds.keys() - {"span"}:
                _set(root, name, getattr(new_root, name))
            self._watch(root)
            self._inputs[key].changed = self._tracker.version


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


class Comparison:
    """Compares a kept program with a new one. The keys are the ids of the roots of kept bodies.

    `roots` has the new root of each, and `edited` those whose code or text differs. `files` are
    the new sources that differ, and `spans` pairs each kept span that remains with the new one.
    """

    def __init__(
        self, bodies: dict[int, Body], kept: Sequence[Program], new: Sequence[Program]
    ) -> None:
        self._bodies, self._kept, self.new = bodies, kept, new
        self.roots: dict[int, n.Node] = {}
        self.edited: set[int] = set()
        self.spans: list[tuple[Span, Span]] = []
        texts = {source.path: source.text for source in kept[0].sources}
        self.files = {x for x in new[0].sources if x.text != texts.get(x.path)}

    def has_same_declarations(self) -> bool:
        kept, new = self._kept, self.new
        try:
            is_alike = _outline(kept[0]) == _outline(new[0])
            return is_alike and self._matches(_trees(kept), _trees(new))
        except RecursionError:
            return False

    def _matches(self, old: Any, new: Any) -> bool:
        kind = type(new)
        if kind in _SCALARS:
            return type(old) is kind and old == new
        if kind is Span:
            self.spans.append((old, new))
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
        return self._has_same_fields(old, new)

    def _has_same_fields(self, old: n.Node, new: n.Node) -> bool:
        values = _fields_of(type(new))
        for kept, value in zip(values(old), values(new), strict=True):
            # Most fields have a default or a name, and those are one object.
            is_shared = kept is value and type(value) in _SCALARS
            if not (is_shared or self._matches(kept, value)):
                return False
        return True

    def _is_same_body(self, old: n.Node, new: n.Node) -> bool:
        """Compare a body. Only a block may differ, since other roots have no `statements`."""
        if id(old) in self.roots:  # the readings share it
            return self.roots[id(old)] is new
        self.roots[id(old)], start = new, len(self.spans)
        if self._has_same_fields(old, new) and all(
            a.text == b.text for a, b in self.spans[start:] if b.source in self.files
        ):
            return True
        self.edited.add(id(old))
        del self.spans[start:]
        return isinstance(new, n.Block) and self._matches(old.span, new.span)

    def move_spans(self) -> None:
        """Change the spans themselves, since the results of analyses have them too."""
        for old, new in self.spans:
            Span.__init__(old, new.source, new.start, new.end)


def _trees(readings: Sequence[Program]) -> tuple[object, ...]:
    flows = tuple(flow.node for flow in readings[0].workflows)
    return *(reading.cells for reading in readings), flows


def _outline(program: Program) -> tuple[object, ...]:
    """Return what decides a program besides its `_trees`."""
    paths = [source.path for source in program.sources]
    others = {name: digest for name, digest in program.inputs.items() if name not in paths}
    flows = [replace(flow, spans=frozenset()) for flow in program.workflows]
    return paths, others, [module.uses for module in program.modules], flows
