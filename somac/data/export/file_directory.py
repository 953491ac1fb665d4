"""Writes the streamed files of an export into a directory, each named by its SHA-256."""

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from hashlib import file_digest
from pathlib import Path
from tempfile import TemporaryDirectory

import apsw

from somart.core.txn.slots.file_store import CHUNK_BYTES

from .backup_rows import BackupRows, Batch


@contextmanager
def exported_files(
    directory: Path, backup: BackupRows, batches: Iterable[Batch], warn: Callable[[str], None]
) -> Iterator[int]:
    """Yield the number of the rows' files, which enter the directory if the block succeeds."""
    # The directory of a CSV export does not exist yet, and a rename needs one file system.
    beside = next(folder for folder in (directory, *directory.parents) if folder.is_dir())
    with (
        TemporaryDirectory(prefix=".soma-export-", dir=beside) as work,
        closing(apsw.Connection("")) as listing,  # a temporary file
    ):
        listing.execute("create table files(id primary key, digest unique); begin")
        for batch in batches:
            named = ((file.id, file.digest) for file in batch.files)
            listing.executemany("insert or ignore into files values (?, ?)", named)
        _write_chunks(Path(work), backup, listing)
        complete = 0
        for number, digest in listing.execute("select rowid, digest from files"):
            draft = Path(work, str(number))
            draft.touch()  # an empty file has no chunk
            with draft.open("rb") as content:
                is_complete = file_digest(content, "sha256").hexdigest() == digest
            if is_complete:
                draft.rename(Path(work, digest)).chmod(0o600)
                complete += 1
            else:
                draft.unlink()
        if lacking := listing.execute("select count(*) from files").get - complete:
            reason = "pass --key-file" if backup.lacks_key else "the backup lacks their content"
            warn(f"{lacking} of the rows' files are not exported: {reason}")
        yield complete
        if complete:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        with os.scandir(work) as drafts:
            for entry in drafts:
                os.rename(entry, directory / entry.name)


def _write_chunks(work: Path, backup: BackupRows, listing: apsw.Connection) -> None:
    """Write each listed file under its number. A backup may have the chunks in any order."""
    for file, position, chunk in backup.chunks():
        if number := listing.execute("select rowid from files where id = ?", (file,)).get:
            draft = work / str(number)
            draft.touch()
            with draft.open("r+b") as content:
                content.seek(position * CHUNK_BYTES)
                content.write(chunk)
