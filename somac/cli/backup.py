"""The `soma backup` and `soma restore` commands."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from .bus_client import NodeEndpoint, with_bus
from .terminal import print_error, print_stderr, print_stdout

if TYPE_CHECKING:
    from somart.cluster.bus.channel import Channel
    from somart.protocols.wire.messages import Message

AHEAD = 8
"""The number of chunk requests kept in flight."""


def back_up(endpoint: NodeEndpoint, output: str) -> int:
    """Atomically write a backup of the node at `endpoint` to `output`. Return the exit code."""
    from somart.base.atomic_files import private_opener, sync_folder
    from somart.cluster.backup import BackupError, verify

    target = Path(output)
    partial = target.with_name(f"{target.name}.partial")
    try:
        partial.unlink(missing_ok=True)
        with open(partial, "wb", opener=private_opener) as file:
            writer = _BackupWriter(file.fileno(), endpoint.address)
            code = with_bus(endpoint, "admin", writer.use)
            os.fsync(file.fileno())
        if not code and writer.refused:
            print_error(f"no backup of {endpoint.address}: {writer.refused}")
            code = 1
        if code:
            partial.unlink()
            return code
        found = verify(partial)
        os.replace(partial, target)
        sync_folder(target.parent)
    except (BackupError, OSError) as error:
        partial.unlink(missing_ok=True)
        print_error(f"no backup of {endpoint.address}: {_reason(error)}")
        return 1
    size = target.stat().st_size
    of = f" of node '{found.node}'" if found.node else ""
    print_stdout(f"backup of '{found.program}'{of} at revision {found.revision}")
    print_stdout(f"{found.rows} rows, {size} bytes: {target}")
    if found.stale:
        print_stderr(
            "warning: this node reaches no quorum, so the backup may lack the latest writes to "
            "strong memory"
        )
    return 0


class _BackupWriter:
    """Writes backup chunks to a file as they arrive. `refused` holds the reason for a failure."""

    def __init__(self, file: int, address: str) -> None:
        self._file = file
        self.refused = f"{address} ended the connection"

    async def use(self, channel: Channel) -> None:
        from somart.cluster.online_backup import BACKUP
        from somart.protocols.wire.messages import Chunk, Command, Done

        async def receive(batch: Sequence[tuple[Message, int]]) -> None:
            for message, _ in batch:
                if isinstance(message, Done):
                    self.refused = message.text
                    channel.finish()
                    return  # the replies to later requests would look like the end of a backup
                if isinstance(message, Chunk) and message.data:
                    _write_all(self._file, message.data)
                    channel.send(Command(BACKUP))
                elif isinstance(message, Chunk):
                    self.refused = ""
                    channel.finish()

        for _ in range(AHEAD):
            channel.send(Command(BACKUP))
        await channel.run(receive)


def _write_all(file: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(file, view) :]


def restore_data(file: str, data: str) -> int:
    """Restore a backup into a new data directory. Return the exit code."""
    from somart.cluster.backup import BackupError, restore
    from somart.errors import SomaError

    try:
        found = restore(Path(file), Path(data))
    except (BackupError, SomaError, OSError) as error:
        print_error(f"nothing restored: {_reason(error)}")
        return 1
    print_stdout(
        f"restored '{found.program}' at revision {found.revision}: {found.rows} rows in {data}"
    )
    if found.sealed:
        print_stdout(f"encrypted slots need the key of that node: copy its soma.key into {data}")
    print_stdout(
        f"start the first node with --data {data}, and let others --join it with fresh folders"
    )
    return 0


def _reason(error: Exception) -> str:
    if isinstance(error, OSError) and error.strerror:
        return f"{error.strerror}: '{error.filename}'" if error.filename else error.strerror
    return str(error)
