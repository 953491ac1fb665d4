"""Formats the modules of a package with black, and adjusts their source map to match.

That is most of a first build, so the results are cached, and the others computed in parallel.
"""

import json
from functools import partial
from importlib.metadata import version
from typing import Any, NamedTuple

from ...codegen import GeneratedModule, GeneratedProgram
from ...codegen.package import format_module
from ...codegen.python.source_map import Extent, deduplicated, remap_extents, remap_lines
from ...frontend.base.gc_pause import gc_paused
from ...frontend.source import Span
from ...verify.prover.smt.workers import in_parallel
from ..base.terminal import progress
from ..pipeline.module_cache import module_cache


class _Layout(NamedTuple):
    """A module's text, the lines at which the rows of its line table start, and its stages.

    It has no source positions, so an edit that only moves the source leaves it unchanged.
    """

    text: str
    lines: list[int]
    extents: list[Extent]


def formatted(
    path: str, generated: GeneratedProgram, names: dict[str, str]
) -> tuple[dict[str, str], dict[str, Any]]:
    """Return the formatted modules and their source map. `names` has the packaged source paths."""

    def located(span: Span) -> tuple[str, int, int]:
        return names[span.source.path], span.line, span.column

    texts: dict[str, str] = {}
    lines: dict[str, Any] = {}
    stages: dict[str, Any] = {}
    modules = (*generated.modules, generated.client)
    results = _formatted_layouts(path, list(map(_layout_of, modules)))
    for module, (text, rows, extents) in zip(modules, results, strict=True):
        texts[module.filename] = text
        if moved := deduplicated([(line, located(module.lines[row][1])) for line, row in rows]):
            lines[module.filename] = [[line, *location] for line, location in moved]
        for extent, (_, span) in zip(extents, module.stages, strict=True):
            stages.setdefault(module.filename, []).append([*extent, *located(span)])
    return texts, {"lines": lines, "stages": stages, "sources": list(names.values())}


def _layout_of(module: GeneratedModule) -> _Layout:
    return _Layout(module.text, [at for at, _ in module.lines], [at for at, _ in module.stages])


def _formatted_layouts(path: str, layouts: list[_Layout]) -> list[Any]:
    """Return the result of `_format` for each layout."""
    keys = list(map(json.dumps, layouts))
    with module_cache(path, f"black {version('black')}") as cache:
        missing = [at for at, key in enumerate(keys) if key not in cache]
        missing.sort(key=lambda at: -len(keys[at]))  # so that no long one starts last
        if missing:
            format_module("")  # imports black once for all workers
        results: dict[int, Any] = {}
        with progress(lambda: f"building: formatted {len(results)} of {len(missing)} modules"):
            for at, result in in_parallel(lambda at: _format(layouts[at]), missing, None):
                results[at] = result

        def result_at(at: int) -> Any:
            return results[at] or _format(layouts[at])  # this shows why a worker has failed

        return [cache.result(key, partial(result_at, at)) for at, key in enumerate(keys)]


def _format(layout: _Layout) -> tuple[str, list[tuple[int, int]], list[Extent]]:
    """Return the formatted text, the new lines with the numbers of their rows, and the extents."""
    text = format_module(layout.text)
    numbered = [(line, row) for row, line in enumerate(layout.lines)]
    with gc_paused():
        rows = remap_lines(layout.text, text, numbered) if numbered else []
        return text, rows, remap_extents(layout.text, text, layout.extents)
