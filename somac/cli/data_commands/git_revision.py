"""Reads a program as a git revision has it, for `soma migrate`."""

import io
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from ..base.process_setup import CliUsageError
from ..base.source_discovery import MANIFEST, entry_of
from ..base.terminal import print_error

_FILES = (b".cell", b".py", b".toml")


def is_revision(name: str, program: str) -> bool:
    """Return whether a name is that of a commit in the repository of a program."""
    try:
        _git(
            Path(program).parent, "rev-parse", "--verify", "--end-of-options", f"{name}^{{commit}}"
        )
    except OSError, subprocess.CalledProcessError:
        return False
    return True


def has_program(revision: str, program: str) -> bool:
    """Return whether a revision exists, and has a program or the manifest beside it."""
    files = (Path(program), Path(program).with_name(MANIFEST))
    return any(file_at(revision, file) is not None for file in files)


def is_shallow(path: Path) -> bool:
    """Return whether a file is in a clone that lacks earlier commits."""
    try:
        return _git(path.parent, "rev-parse", "--is-shallow-repository").strip() == b"true"
    except OSError, subprocess.CalledProcessError:
        return False


def has_unmerged_commits(revision: str, program: str) -> bool:
    """Return whether a revision has commits that the working tree lacks."""
    arguments = "-n1", "--ignore-missing", "^HEAD", "^MERGE_HEAD", "--end-of-options", revision
    return bool(_git(Path(program).parent, "rev-list", *arguments, "--"))


def file_at(revision: str, path: Path) -> str | None:
    """Return the text of a file in a revision, or in a stage such as `:2`, or None."""
    try:
        content = _git(path.parent, "cat-file", "blob", f"{revision}:./{path.name}")
    except OSError, subprocess.CalledProcessError:
        return None
    return content.decode("utf-8", "replace")


def revisions_of(path: Path) -> list[str]:
    """Return the commits that have changed a file, in all merged branches, the latest first."""
    options = "--topo-order", "--full-history", "--ignore-missing"
    try:
        commits = _git(path.parent, "rev-list", *options, "HEAD", "MERGE_HEAD", "--", path.name)
    except OSError, subprocess.CalledProcessError:
        return []
    return commits.decode().split()


def revisions_mentioning(word: str, program: str, most: int) -> list[str]:
    """Return the latest commits that have added or removed a line of source with a word."""
    options = "--format=%H", "--no-patch", f"-n{most}", f"-G{word}"
    try:
        commits = _git(Path(program).parent, "log", *options, "--", ":/*.cell")
    except OSError, subprocess.CalledProcessError:
        return []
    return commits.decode().split()


@contextmanager
def checked_out(revision: str, program: str) -> Iterator[Path]:
    """Yield the main file of a program in a temporary copy of a revision. Raises CliUsageError."""
    folder = Path(program).parent
    with TemporaryDirectory(prefix="soma-revision-") as work:
        for name, content in _files(folder, revision):
            (file := Path(work, name)).parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
        copy = Path(work, os.fsdecode(_git(folder, "rev-parse", "--show-prefix").rstrip(b"\n")))
        if (main := copy / Path(program).name).is_file():
            yield main
        elif (copy / MANIFEST).is_file():
            yield Path(entry_of(copy))
        else:
            print_error(f"the git revision {revision} has no '{program}'")
            raise CliUsageError


def _files(folder: Path, revision: str) -> Iterator[tuple[str, bytes]]:
    """Yield the sources of the whole repository, since an import may leave the project."""
    listing = _git(folder, "ls-tree", "-r", "-z", "--full-tree", "--end-of-options", revision)
    entries = (entry.split(b"\t", 1) for entry in listing.split(b"\0") if entry.endswith(_FILES))
    blobs = {
        name: about.split()[2]
        for about, name in entries
        if about.startswith(b"100") and b".." not in name.split(b"/")
    }
    contents = io.BytesIO(_git(folder, "cat-file", "--batch", given=b"\n".join(blobs.values())))
    for name in blobs:
        size = int(contents.readline().split()[2])
        yield os.fsdecode(name), contents.read(size + 1)[:-1]


def _git(folder: Path, *arguments: str, given: bytes = b"") -> bytes:
    command = ["git", "-C", str(folder), *arguments]
    return subprocess.run(command, input=given, capture_output=True, check=True).stdout
