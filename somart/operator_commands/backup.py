"""The `backup` and `restore` commands."""

import os
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path

from ..core import parts
from ..core.backends.backup_file import (
    BackupError,
    BackupReader,
    Meter,
    RestoreSummary,
    summary_of,
    verify,
)
from ..core.base.atomic_files import private_opener, sync_folder
from ..core.base.system import sync_file
from ..core.errors import SomaError
from .bus_client import NodeEndpoint, operator_name, with_bus
from .terminal import print_error, print_stderr, print_stdout, progress
lazy from ..core.bus.channel import Channel
lazy from ..core.http.auth.retired_secrets import ended_sessions_warning
lazy from ..core.node.database_url import DatabaseUrl
lazy from ..core.node.store_choice import LOCAL_ONLY, key_file_of
lazy from ..core.protocols.wire.messages import BACKED_UP, BACKUP, Chunk, Command, Done, Message
lazy from .cluster import query_node

AHEAD = 8
"""The number of chunk requests kept in flight."""

_VERIFYING = "verifying the backup"


def back_up(source: NodeEndpoint | DatabaseUrl, output: str, key_file: Path | None = None) -> int:
    """Atomically write a backup of a node or a database to `output`. Return the exit code."""
    target = Path(output)
    partial = target.with_name(f"{target.name}.partial")
    try:
        partial.unlink(missing_ok=True)
        with open(partial, "wb", opener=private_opener) as file:
            if code := copy_backup(source, file.fileno(), key_file):
                return code
            sync_file(file.fileno())
        with progress(status := _Progress(_VERIFYING)):
            summary = verify(partial, status.meter(_VERIFYING, partial))
        os.replace(partial, target)
        sync_folder(target.parent)
    except (BackupError, SomaError, OSError) as error:
        return _report_failure(source, error)
    finally:
        with suppress(OSError):
            partial.unlink()
    _report_backup(summary, f"{target.stat().st_size} bytes: {target}", print_stdout)
    return 0


def stream_backup(source: NodeEndpoint | DatabaseUrl, key_file: Path | None) -> int:
    """Write a backup to standard output, and its summary to stderr. Return the exit code.

    It needs no disk, which a container may lack, so only a restore verifies the checksum.
    """
    first_line = b""
    lines = 0
    size = 0

    def write(chunk: bytes) -> None:
        nonlocal first_line, lines, size
        _write_all(sys.stdout.fileno(), chunk)
        first_line = first_line or chunk.partition(b"\n")[0]  # no line spans two chunks
        lines += chunk.count(b"\n")
        size += len(chunk)

    try:
        if code := _copy(source, write, key_file):
            return code
        header = BackupReader([first_line], "standard output").header
    except (BackupError, SomaError, OSError) as error:
        return _report_failure(source, error)
    rows = lines - 2  # all but the header and the trailer
    _report_backup(summary_of(header, rows), f"{size} bytes: standard output", print_stderr)
    return 0


def confirm_backup(source: NodeEndpoint | DatabaseUrl) -> None:
    """Tell a node that its backup is written, for its metric. The backup is valid regardless."""
    if isinstance(source, NodeEndpoint):
        query_node(source, Command(BACKED_UP), Done, [])


def _report_failure(source: NodeEndpoint | DatabaseUrl, error: Exception) -> int:
    name = source.address if isinstance(source, NodeEndpoint) else source
    print_error(f"cannot back up {name}: {reason_of(error)}")
    return 1


def _report_backup(summary: RestoreSummary, written: str, show: Callable[[str], None]) -> None:
    of = f" of node '{summary.node}'" if summary.node else ""
    show(f"backup of '{summary.program}'{of}{_revision(summary)}")
    show(f"{summary.rows} rows, {written}")
    _warn_of_etcd(summary)
    if summary.stale:
        print_stderr(
            "warning: this node has no quorum, so the backup may lack the latest writes to "
            "strong memory"
        )


def _warn_of_etcd(summary: RestoreSummary) -> None:
    if summary.lacks_strong:
        print_stderr(
            "warning: the backup lacks all strong memory, which is in etcd: `soma backup-etcd` "
            "writes a complete one from etcd and a data directory"
        )


def copy_backup(source: NodeEndpoint | DatabaseUrl, file: int, key_file: Path | None) -> int:
    """Write a backup to a file descriptor. Return the exit code, or raise the reason."""
    return _copy(source, lambda chunk: _write_all(file, chunk), key_file)


def _copy(
    source: NodeEndpoint | DatabaseUrl, write: Callable[[bytes], None], key_file: Path | None
) -> int:
    status = _Progress("backing up")

    def write_and_count(chunk: bytes) -> None:
        write(chunk)
        status.done += len(chunk)

    with progress(status):
        if isinstance(source, NodeEndpoint):
            return _copy_node(source, write_and_count)
        _copy_database(source, write_and_count, key_file)
    return 0


def _revision(summary: RestoreSummary) -> str:
    """Return the words for a backup's revision. A database has none."""
    return f" at revision {summary.revision}" if summary.revision or summary.node else ""


def _copy_database(url: DatabaseUrl, write: Callable[[bytes], None], key_file: Path | None) -> None:
    postgres = parts.load("postgres", "operator_entry")
    postgres.write_backup(url, key_file_of(key_file), operator_name(), write)


def _copy_node(endpoint: NodeEndpoint, write: Callable[[bytes], None]) -> int:
    """Return the exit code of the connection. Raises BackupError if the node rejects it."""
    writer = _BackupWriter(write, endpoint.address)
    code = with_bus(endpoint, "admin", writer.use, _reject_database_node)
    if not code and writer.failure:
        raise BackupError(writer.failure)
    return code


def _reject_database_node() -> None:
    raise SomaError(
        "the node stores its data in PostgreSQL, and has no bus: in place of its address, pass "
        "--database URL or set SOMA_DATABASE_URL"
    )


class _BackupWriter:
    """Writes backup chunks as they arrive. `failure` holds the reason for a failure."""

    def __init__(self, write: Callable[[bytes], None], address: str) -> None:
        self._write = write
        self.failure = f"{address} closed the connection"

    async def use(self, channel: Channel) -> None:
        async def receive(batch: Sequence[tuple[Message, int]]) -> None:
            for message, _ in batch:
                if isinstance(message, Done):
                    self.failure = message.text
                    channel.finish()
                    return  # the replies to later requests would look like the end of a backup
                if isinstance(message, Chunk) and message.data:
                    self._write(message.data)
                    channel.send(Command(BACKUP))
                elif isinstance(message, Chunk):
                    self.failure = ""
                    channel.finish()

        for _ in range(AHEAD):
            channel.send(Command(BACKUP, "", operator_name()))
        await channel.run(receive)


def _write_all(file: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(file, view) :]


def _load_index_functions() -> None:
    """Let indexes call builtins, which in a node the program has imported."""
    import_module("..core.std", __package__)


def restore_data(file: str, data: str) -> int:
    """Restore a backup into a new data directory. Return the exit code."""
    _load_index_functions()
    path, status = Path(file), _Progress(_VERIFYING)
    verifying, writing = status.meter(_VERIFYING, path), status.meter("restoring", path)
    try:
        with progress(status):
            summary = parts.load("standalone").restore_directory(
                path, Path(data), verifying, writing, status.report
            )
    except (BackupError, SomaError, OSError) as error:
        print_error(f"nothing restored: {reason_of(error)}")
        return 1
    print_stdout(f"restored '{summary.program}'{_revision(summary)}: {summary.rows} rows in {data}")
    _warn_of_etcd(summary)
    if summary.sealed:
        print_stdout(f"encrypted slots need the key of that node: copy its soma.key into {data}")
    print_stdout(
        f"start the first node with --data {data}, then --join the others with empty directories"
    )
    return 0


def restore_into_database(
    file: str, url: DatabaseUrl, key_file: Path | None, prog: str, moved_from: Path | None
) -> int:
    """Restore a backup into an unused database. Return the exit code."""
    if moved_from is not None and (warning := ended_sessions_warning(moved_from)):
        print_stderr(warning)
    _load_index_functions()
    try:
        postgres = parts.load("postgres", "operator_entry")
        path, status = Path(file), _Progress(_VERIFYING)
        with progress(status), open(file, "rb") as lines:
            summary = verify(path, status.meter(_VERIFYING, path))
            numbers = iter(range(1, len(url.all) + 1))

            def read(action: str) -> BackupReader:
                lines.seek(0)
                return BackupReader(status.meter(action, path)(lines), file)

            def rows() -> BackupReader:
                which = f" database {next(numbers)} of {len(url.all)}" if url.further else ""
                return read(f"restoring{which}")

            header = read("restoring").header
            omitted = postgres.restore(
                url, header, rows, key_file_of(key_file), status.report, moved_from
            )
    except (BackupError, SomaError, OSError) as error:
        print_error(f"nothing restored: {reason_of(error)}")
        return 1
    count, listed = summary.rows - omitted.total(), ", ".join(map(str, url.all))
    print_stdout(f"restored '{summary.program}'{_revision(summary)}: {count} rows in {listed}")
    _warn_of_etcd(summary)
    if omitted:
        slots = ", ".join(f"{name} ({count} rows)" for name, count in omitted.items())
        print_stderr(
            f"warning: [local] slots belong to one node, and are not in the database: {slots}; to "
            f"keep them, also run `{prog} restore {file} --data DIR && touch DIR/{LOCAL_ONLY}`, "
            "and give one node --data DIR"
        )
    key = " and, for encrypted slots, the --key-file that the backup's nodes used"
    print_stdout(f"start any number of nodes with --database URL{key if summary.sealed else ''}")
    return 0


class _Progress:
    """The text of a progress line: the bytes of the current pass, and their share of its size."""

    def __init__(self, action: str) -> None:
        self._action = action
        self._size = 0
        self._reported = ""
        self.done = 0

    def report(self, text: str) -> None:
        """Show `text` until the next pass."""
        self._reported = text

    def meter(self, action: str, file: Path) -> Meter:
        """Return a function that counts the lines of a new pass over `file`."""

        def counted(lines: Iterable[bytes]) -> Iterator[bytes]:
            self._action, self._size, self.done = action, file.stat().st_size, 0
            self._reported = ""
            for line in lines:
                self.done += len(line)
                yield line

        return counted

    def __str__(self) -> str:
        size = self._size
        share = f" ({100 * self.done // size}%)" if size else ""
        return self._reported or f"{self._action}: {self.done >> 20} MiB{share}"


def reason_of(error: Exception) -> str:
    """Return the message of an error, without the number of an OSError."""
    if isinstance(error, OSError) and error.strerror:
        return f"{error.strerror}: '{error.filename}'" if error.filename else error.strerror
    return str(error)
