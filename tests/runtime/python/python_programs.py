"""Programs with accompanying Python modules, written to the test's directory."""

from __future__ import annotations

import itertools
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from somac.codegen import generate, load_in_memory
from somac.load import load
from somac.manifest import Manifest
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App

_NUMBERS = itertools.count(1)

Open = Callable[..., App]


@contextmanager
def opened_in(folder: Path) -> Iterator[Open]:
    """Yield a function that opens programs in `folder`.

    `MODULE` in the source is replaced by the program's module name, which is unique in the process.
    """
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
