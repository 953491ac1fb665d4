"""Makes a private copy of stored data, on which `soma migrate` can try a program."""

from __future__ import annotations

import io
import json
from contextlib import redirect_stdout
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from somart.cluster.data_preflight import DataPreflight
from somart.core.backends.backup_file import BackupError
from somart.core.backends.sqlite.closed_directory import closed_directory
from somart.core.backends.sqlite.database import DATABASE
from somart.core.backends.sqlite.encryption import load_key
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.errors import SomaError
from somart.core.node.options import key_file_of
from somart.core.protocols.wire.messages import Status
from somart.operator_commands.backup import back_up
from somart.operator_commands.bus_client import NodeEndpoint
from somart.operator_commands.cluster import query_node
from somart.standalone.restore import restore

if TYPE_CHECKING:
    from somart.core.node.database_url import DatabaseUrl
    from somart.core.txn.program import ProgramSpec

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
    if spec.manifest.etcd is not None:
        raise SomaError("the strong memory of this program is in etcd, not in a data directory")
    data.mkdir()
    try:
        with closed_directory(source) as directory:
            directory.connection.execute("VACUUM INTO ?", (str(data / DATABASE),))
    except SomaError as error:
        raise SomaError(f"{error.message}; if its node is running, give HOST:PORT") from None
    DataPreflight(spec, data, counted=False).forget_cluster()
