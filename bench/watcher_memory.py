"""The resident memory of a watcher's compiler over many edits of an example. Linux only.

    python bench/watcher_memory.py [EXAMPLE] [EDITS]

Each edit changes one message of the main file. The steps are those of `soma serve --watch`.
"""

import os
import re
import shutil
import sys
import tempfile
from contextlib import chdir
from pathlib import Path

from somac.cli.pipeline.compile_pipeline import compile_program, runnable
from somac.cli.pipeline.program_store import ProgramStore
from somac.cli.pipeline.watched_program import WatchedProgram
from somac.frontend.base.gc_pause import gc_paused
from somac.manifest import load_manifest

MESSAGE = re.compile(r'else \d{3} "')


def resident_mebibytes():
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20


def follow_edits(main, edits):
    text, watched = main.read_text("utf-8"), WatchedProgram(ProgramStore(str(main)))
    offsets = [match.end() for match in MESSAGE.finditer(text)]
    for number in range(edits + 1):
        at = offsets[number % len(offsets)]
        main.write_text(f"{text[:at]}{number} {text[at:]}", "utf-8")
        with gc_paused():
            compile_program(runnable(watched.unit(watched.load())))
        watched.collect_garbage()
        if number in (0, 10) or number % 100 == 0:
            print(f"after {number} edits: {resident_mebibytes():.1f} MiB", flush=True)


def main(example="appointments", edits=500):
    with tempfile.TemporaryDirectory(prefix="soma-watcher-") as folder, chdir(folder):
        os.environ["SOMA_CACHE_DIR"] = str(Path(folder, "cache"))
        shutil.copytree(Path(__file__).resolve().parents[1] / "examples" / example, "app")
        follow_edits(Path("app", load_manifest("app/soma.toml")[0].package.entry), int(edits))


if __name__ == "__main__":
    main(*sys.argv[1:])
