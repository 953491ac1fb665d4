"""Shows the work of `soma verify` on stderr: its stage, and the verdicts as they arrive."""

import json
import os
import sys
from collections import Counter
from tempfile import TemporaryFile

from ...verify.model_checker.logic.model_cache import ModelCache
from ...verify.model_checker.results.findings import INCONCLUSIVE, VIOLATED
from ...verify.scheduler.progress import Progress
from .verify_summary import LARGE, VERDICTS, printable

_ERASE_LINE = "\r\033[K"


class RunMonitor:
    """Observes one run. `str()` gives its status, and `cache` is the one that it is filling."""

    def __init__(self) -> None:
        self.progress = Progress(self._note, self._log_stage)
        self.cache = ModelCache()
        self._terminal = self._stream = sys.stderr
        self._is_live = sys.stderr.isatty() and sys.stdout.isatty()
        self._is_live &= os.environ.get("TERM") != "dumb"
        self._columns = os.get_terminal_size(sys.stderr.fileno()).columns if self._is_live else 0
        self._shows_problems = self._shows_others = self._shows_stages = False
        # The searches note their violations in other processes, so the verdicts are in a file.
        self._log = TemporaryFile("a+b", buffering=0)  # noqa: SIM115 (see `close`)

    def show_verdicts(self, properties: int, rules: int, is_long: bool) -> None:
        """Print the verdicts from now on. Of many `properties`, the others would bury problems.

        A log, which has no status line, gets the stages of a large program or of a long run.
        """
        self._stream = sys.stderr  # It erases the status line, and the search silences it.
        self._shows_problems = rules > 1 or self._is_live
        self._shows_others = rules > 1 and properties <= LARGE
        self._shows_stages = not self._is_live and (properties > LARGE or (is_long and rules > 1))

    def _log_stage(self) -> None:
        if self._shows_stages:
            print(self, file=self._stream, flush=True)

    def _note(self, name: str, verdict: str) -> None:
        if self.progress.is_interrupted or [name, verdict] in (
            entry[:2] for entry in self._entries()
        ):
            return
        is_problem = verdict in (VIOLATED, INCONCLUSIVE)
        is_shown = self._shows_problems if is_problem else self._shows_others
        self._log.write(json.dumps([name, verdict, is_shown]).encode() + b"\n")
        if is_shown:
            line = f"{verdict}: {printable(name)}"
            self._stream.write(f"{line[: self._columns - 1] if self._columns else line}\n")
            self._stream.flush()

    def _entries(self) -> list[list[str]]:
        descriptor = self._log.fileno()
        if hasattr(os, "pread"):  # Forked processes share the position in the file.
            text = os.pread(descriptor, os.fstat(descriptor).st_size, 0)
        else:
            self._log.seek(0)
            text = self._log.read()
        return [json.loads(line) for line in text.splitlines(keepends=True) if line[-1:] == b"\n"]

    def _verdicts(self) -> dict[str, str]:
        return {name: verdict for name, verdict, _ in self._entries() if verdict in VERDICTS}

    def __str__(self) -> str:
        if self.progress.is_interrupted:
            return ""
        counts = Counter(self._verdicts().values())
        decided = (f"{counts[verdict]} {verdict}" for verdict in VERDICTS if verdict in counts)
        return "; ".join([str(self.progress), *decided])

    def erase_verdicts(self) -> None:
        """On a terminal, remove the lines that were printed, which the report replaces."""
        if self._columns and (lines := sum(bool(entry[2]) for entry in self._entries())):
            print(f"{_ERASE_LINE}\033[{lines}F\033[J", end="", file=self._terminal, flush=True)

    def interrupt(self) -> None:
        """Print the verdicts so far, and store the work behind them."""
        self.progress.is_interrupted = True
        self.erase_verdicts()
        verdicts = self._verdicts()
        lines = [f"interrupted while {self.progress.stage.value}"]
        for word in VERDICTS:
            lines += (f"  {word}: {printable(x)}" for x in verdicts if verdicts[x] == word)
        lines.append("Other properties have no verdict yet. The next run reuses the solver's work.")
        start = _ERASE_LINE if self._is_live else ""
        print(start + "\n".join(lines), file=self._terminal, flush=True)
        self.cache.save_unfinished()

    def close(self) -> None:
        self._log.close()
