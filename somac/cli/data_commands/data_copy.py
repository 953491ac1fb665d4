"""Makes a private copy of stored data, on which a command can try a program or migrate rows."""

import io
import json
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from typing import NamedTuple

import trio

from somart.cluster.data_preflight import DataPreflight
from somart.core.backends.backup_file import BackupError
from somart.core.backends.sqlite.closed_directory import closed_directory
from somart.core.backends.sqlite.database import DATABASE
from somart.core.backends.sqlite.encryption import load_key
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.backends.sqlite.member_directory import reject_etcd_member
from somart.core.errors import SomaError
from somart.core.executor.app import App
from somart.core.migrations.runner import run_pending
from somart.core.node.store_choice import key_file_of
from somart.core.protocols.wire.messages import Status
from somart.core.schema.start import check_schema_once
from somart.core.schema.validation import suspect_stored_rows
from somart.operator_commands.backup import back_up
from somart.operator_commands.bus_client import NodeEndpoint
from somart.operator_commands.cluster import query_node
from somart.standalone.backup import standalone_backup
from somart.standalone.restore import restore
lazy from somart.core.node.database_url import DatabaseUrl
lazy from somart.core.txn.program import ProgramSpec

from ..base.terminal import print_stderr

KEY = "soma.key"


class DataCopy(NamedTuple):
    """A standalone data directory, and the key file of the original."""

    directory: Path
    key: Path | None

    def open(self) -> StandaloneEngine:
        """Return an engine on the copy. Raises SomaError."""
        return StandaloneEngine(self.directory, key_file=self.key)


def copy_data(
    source: Path | NodeEndpoint | DatabaseUrl, spec: ProgramSpec, work: Path, key: Path | None
) -> DataCopy:
    """Copy a data directory, backup, node or database into `work`, as a standalone directory.

    Raises SomaError or OSError.
    """
    data = work / "data"
    if isinstance(source, Path) and source.is_dir():
        _copy_directory(source, spec, data)
        key = key or next(source.glob(KEY), None)
    else:
        backup = source if isinstance(source, Path) else _backup_of(source, work, key)
        try:
            is_sealed = restore(backup, data).sealed
        except BackupError as error:
            raise SomaError(str(error)) from None
        if (key := key_file_of(key)) is None and is_sealed:
            raise SomaError("the data has [encrypted] slots: pass their key as --key-file")
    if key is not None:
        load_key(key, create=False)  # the engine would write a missing key there
    return DataCopy(data, key)


@contextmanager
def migrated_copy(backup: Path, spec: ProgramSpec, work: Path, key: Path | None) -> Iterator[App]:
    """Open a copy of a backup after all migrations. No `init`, job or timer runs on it.

    Raises SomaError or OSError.
    """
    engine = copy_data(backup, spec, work, key).open()
    with (spec.app_class or App)(spec, engine) as app:
        try:
            trio.run(_migrate, app)
        except SomaError as error:
            raise SomaError(f"cannot migrate a copy of '{backup}': {error.message}") from None
        yield app


async def _migrate(app: App) -> None:
    cells = app.migrations.cells if app.migrations else ()
    for cell in cells:
        fence, _ = cell.fence(app.engine.hints())
        for number, migration in cell.migrations.items():
            if migration.backfills and number > fence.done:
                print_stderr(
                    f"warning: the backfill of migration {number} of {cell.cell.soma_name} runs on"
                    " the copy: if it draws ids, UUIDs or times, they differ from the service's"
                )
    await check_schema_once(app, lambda _line: None)
    suspect_stored_rows(app, is_copy=True)
    if cells:
        await run_pending(app, lambda _line: None)


def migrated_backup(backup: Path, spec: ProgramSpec, work: Path, key: Path | None) -> Path:
    """Write a backup of the `migrated_copy` into `work`, and return its path."""
    path = work / "migrated"
    with migrated_copy(backup, spec, work, key) as app, path.open("wb") as file:
        assert isinstance(app.engine, StandaloneEngine)
        file.writelines(trio.run(standalone_backup, spec, app.engine, ""))
    return path


def members_of(source: Path | NodeEndpoint | DatabaseUrl) -> int:
    """Return the size of the embedded cluster that has the data, or 0. Raises SomaError."""
    if isinstance(source, Path) and source.is_dir():
        with closed_directory(source) as directory:
            return directory.members
    if not isinstance(source, NodeEndpoint):
        return 0
    responses: list[Status] = []
    if query_node(source, None, Status, responses) or not responses:
        raise SomaError("the node did not report its status")
    status = json.loads(responses[0].json)
    return len(status["members"]) if "not_own" in status else 0  # only a member has this key


def _backup_of(source: NodeEndpoint | DatabaseUrl, work: Path, key: Path | None) -> Path:
    with redirect_stdout(io.StringIO()):  # errors go to stderr
        if back_up(source, str(work / "backup"), key):
            raise SomaError("the data could not be copied")
    return work / "backup"


def _copy_directory(source: Path, spec: ProgramSpec, data: Path) -> None:
    if not (source / DATABASE).exists():
        raise SomaError(f"'{source}' is not a data directory: it has no {DATABASE}")
    data.mkdir()
    try:
        with closed_directory(source) as directory:
            directory.connection.execute("VACUUM INTO ?", (str(data / DATABASE),))
    except SomaError as error:
        raise SomaError(f"{error.message}; if its node is running, give HOST:PORT") from None
    with closed_directory(data) as copy:  # its rejection must name the original
        reject_etcd_member(copy.connection, source)
    DataPreflight(spec, data, counted=False).forget_cluster()
