"""A node of a compiled program with short waits and small batches, to be killed in a backfill."""

import gc
import json
import os
import pickle
import signal
import sys
from contextlib import suppress
from itertools import count
from pathlib import Path
from threading import Timer

import trio

from somac.cli.run_commands.serve import serve_parser
from somart.core.base import limits
from somart.core.executor.app import configured
from somart.core.migrations.backfill import Backfill
from somart.core.migrations.progress import BACKFILLING
from somart.core.migrations.runner import CellRunner
from somart.core.migrations.steps import MigrationStep
from somart.core.node.options import options_of
from somart.core.node.process import ServerNode
from somart.core.node.shutdown_signals import ShutdownController
from somart.core.operations.access_log import ServerLog
from somart.core.txn.transaction import CURRENT


def _kill_after(batches, delay, ticket):
    """Die before the commit of a batch, or with a `delay` around it. One node takes the ticket."""
    advance = MigrationStep._advance
    numbers = count(1)

    def advance_and_die(step, progress, *arguments):
        result = advance(step, progress, *arguments)
        if progress.phase == BACKFILLING and next(numbers) == batches:
            with suppress(FileNotFoundError):
                Path(ticket).unlink()
                killer = Timer(delay, os.kill, (os.getpid(), signal.SIGKILL))
                killer.start()
                if not delay:
                    killer.join()
        return result

    MigrationStep._advance = advance_and_die


def _repeat_rows_after_a_restart():
    """Plant a fault: a process that takes over a backfill also runs it on the first row."""
    advance = MigrationStep._advance

    def advance_again(step, progress, *arguments):
        if progress.phase == BACKFILLING and step._stored.runner != progress.runner:
            backfill = Backfill(step._cell, progress.number, 0, step._constraints.program_view)
            backfill.run(CURRENT.get().scan(backfill._source.slot.table)[:1])
        return advance(step, progress, *arguments)

    MigrationStep._advance = advance_again


def _publish_fences():
    """Create a file `Cell.N` once migration N is done. A kill could swallow the line in the log."""
    observe = CellRunner._observe

    def observe_and_publish(runner, fence, progress):
        observe(runner, fence, progress)
        Path(f"{runner._cell.cell.soma_path}.{fence.done}").touch()

    CellRunner._observe = observe_and_publish


def main():
    gc.disable()
    options = json.loads(sys.argv[1])
    vars(limits).update(options["limits"])
    _publish_fences()
    if options["is_faulty"]:
        _repeat_rows_after_a_restart()
    if options["kill"]:
        _kill_after(*options["kill"])
    spec = pickle.loads(Path(sys.argv[2]).read_bytes()).load()
    parser = serve_parser()
    serving = options_of(parser, parser.parse_args(sys.argv[3:]), None, spec.manifest)
    stopper = ShutdownController()
    signal.signal(signal.SIGTERM, lambda *_: Timer(0, stopper.request).start())
    trio.run(
        ServerNode(configured(spec), serving, ServerLog(False, False, sys.stderr)).run, stopper
    )
    os._exit(0)  # collecting the imported modules would take longer than the rest
