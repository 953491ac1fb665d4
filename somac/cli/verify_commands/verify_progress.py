"""Prints the verdicts of `soma verify` on stderr as they arrive, before the report."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from tempfile import TemporaryFile

from ...verify.results.findings import VIOLATED
from .verify_summary import LARGE, printable


@contextmanager
def early_verdicts(properties: int = 0) -> Iterator[Callable[[str, str], None]]:
    """Yield a function of a property and its verdict. On a terminal, the report replaces them.

    Of many `properties` it prints only the violated ones, which the others would bury.
    """
    stream, shown = sys.stderr, set[tuple[str, str]]()  # the search silences `sys.stderr`
    is_live = stream.isatty() and sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
    columns = os.get_terminal_size(stream.fileno()).columns if is_live else 0

    # The search prints its violations from another process, so the lines are counted in a file.
    with TemporaryFile(buffering=0) if columns else nullcontext() as tally:

        def show(name: str, verdict: str) -> None:
            if properties > LARGE and verdict != VIOLATED:
                return
            if (name, verdict) not in shown:
                shown.add((name, verdict))
                line = f"{verdict}: {printable(name)}"
                stream.write(f"{line[: columns - 1] if columns else line}\n")
                stream.flush()
                if tally:
                    tally.write(b".")

        yield show
        if tally and tally.tell():
            print(f"\033[{tally.tell()}F\033[J", end="", file=stream, flush=True)
