"""Backs up nodes with embedded storage, and reads what a restore of each backup contains."""

import tempfile
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import trio

from somart import App
from somart.cluster.online_backup import member_backup
from somart.core.backends.backup_file import BackupReader
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.std.times.clock import ClockOverride
from somart.standalone.backup import standalone_backup
from somart.standalone.restore import restore
from tests.system.model.history_recorder import OK, final_state
from tests.system.simulation.index_audit import finish_indexes, index_mismatches


async def take_backup(spec, name, wake, app):
    """Return the backup that a ready node sends to `soma backup`."""
    if isinstance(app.engine, StandaloneEngine):
        return b"".join(await standalone_backup(spec, app.engine, name))
    member = SimpleNamespace(id=name, engine=app.engine, wake=wake, missing_data=lambda: "")
    return b"".join(await member_backup(spec, member))


def record_restore(backup, spec, program, history):
    """Restore a backup, and add the state of a standalone node on that data to the history.

    The node has its tables on disk, and its clock stands at the time of the backup.
    """
    clock = partial(int, BackupReader(backup.splitlines(), "backup").header["time"])
    with tempfile.TemporaryDirectory(prefix="soma-model-") as folder:
        file, data = Path(folder, "backup"), Path(folder, "data")
        file.write_bytes(backup)
        restore(file, data)
        engine = StandaloneEngine(data, clock=clock, cache=1)
        # Unlike real nodes, simulated ones store no schema that would tell the data's edition.
        confirmed = replace(spec, states_edition=True)
        with App(confirmed, engine) as app, ClockOverride(clock).running():
            finish_indexes(engine)
            status, result = trio.run(final_state, program, app)
            history.crashes += [f"after a restore, {one}" for one in index_mismatches(engine)]
    if status == OK:
        history.restored.append(result)
    else:
        history.crashes.append(f"the read after a restore is {status} {result}")
