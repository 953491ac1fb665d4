"""Programs with modules of Python beside them, in a folder of the test."""

from __future__ import annotations

import itertools
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from somac.codegen import generate, load_in_memory
from somac.frontend.load import load
from somac.manifest import Manifest
from somart.backends.sqlite.engine import StandaloneEngine
from somart.executor.app import App

_NUMBERS = itertools.count(1)

Open = Callable[..., App]


@contextmanager
def opened_in(folder: Path) -> Iterator[Open]:
    """Opens programs in a folder. `MODULE` in their texts is the module of the program: no two of
    one process have the same name."""
    apps: list[App] = []

    def open_program(text: str, python: str, data: Path | None = None) -> App:
        name = f"papers_{next(_NUMBERS)}"
        (folder / f"{name}.py").write_text(python, "utf-8")
        source = folder / f"{name}.cell"
        source.write_text(text.replace("MODULE", name), "utf-8")
        loaded = load(str(source))
        assert loaded.program is not None, loaded.diagnostics
        spec = load_in_memory(generate(loaded.program, Manifest(), runtime="somart"))
        apps.append(App(spec, StandaloneEngine(data)))
        return apps[-1]

    try:
        yield open_program
    finally:
        for app in apps:
            app.close()
        sys.path[:] = [entry for entry in sys.path if entry != str(folder)]
