"""A compiled program as plain data, and how it is run without files. Nothing here needs the
compiler, so that a program that was compiled before starts without it."""

from __future__ import annotations

import itertools
import sys
from dataclasses import replace
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, NamedTuple, cast

if TYPE_CHECKING:
    from somart.model.program_spec import ProgramSpec

_NUMBERS = itertools.count(1)


class CompiledModules(NamedTuple):
    """By the name of each Python file its text, and where its lines come from: line, source, line
    and column there. `sources` has the text of each `.cell` file, the main one first."""

    texts: dict[str, str]
    lines: dict[str, list[tuple[int, str, int, int]]]
    sources: dict[str, str]

    def load(self) -> ProgramSpec:
        """Compiles and runs the modules under a unique package name; they stay importable."""
        from somart.model.program_spec import SourceMap

        package = f"soma_program_{next(_NUMBERS)}"
        root = f"<{package}>"
        parent = ModuleType(package)
        parent.__path__ = []
        sys.modules[package] = parent
        for filename, text in self.texts.items():
            name = f"{package}.{filename.removesuffix('.py')}"
            loaded = ModuleType(name)
            loaded.__package__ = package
            loaded.__file__ = f"{root}/{filename}"
            sys.modules[name] = loaded
            exec(compile(text, loaded.__file__, "exec"), loaded.__dict__)  # our own output
        spec = cast("ProgramSpec", sys.modules[f"{package}.program"].__dict__["PROGRAM"])
        source_map = SourceMap(lines=self.lines, sources=self.sources, root=root)
        beside = Path(next(iter(self.sources))).resolve().parent
        return replace(spec, source_map=source_map, modules=str(beside))
