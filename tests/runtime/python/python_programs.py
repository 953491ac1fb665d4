"""Programs with accompanying Python modules, written to the test's directory."""

import itertools
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from tests.support.programs import compile_file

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
        spec = compile_file(source)
        apps.append(App(spec, StandaloneEngine(data)))
        return apps[-1]

    try:
        yield open_program
    finally:
        for app in apps:
            app.close()
        sys.path[:] = [entry for entry in sys.path if entry != str(folder)]
