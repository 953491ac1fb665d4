"""Remembers by content what `check` and `verify` said, and what `serve` compiled, so that doing it
again costs milliseconds.

An entry names the files that the outcome depends on with their digests, among them the manifest,
which may be missing. For a program with imports it also names the `.cell` files below its folder:
a file that appears can change what an import means. The compiler's own files are part of the key,
and for `verify` and `serve` those of the runtime. What `serve` finds here is run, so an entry
counts only if nobody else can have written it.
"""

from __future__ import annotations

import hashlib
import json
import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from .. import __version__

if TYPE_CHECKING:
    from ..verify.model_cache import ModelCache

ENTRY_BYTES_MAX = 4 * 1024 * 1024
TREE_FILES_MAX = 2000
TREE_ENTRIES_MAX = 20_000  # a program in a home directory shall not have all of it searched
ENTRIES_MAX = 1000
_OTHERS_WRITE = 0o022

Digests = dict[str, str | None]
"""By the name of a file; None for one that is missing."""


class CheckOutput(NamedTuple):
    """What a check printed, in turns of stdout and stderr, and its exit code."""

    parts: list[list[str]]
    code: int


def cached_outcome(path: str, form: str) -> CheckOutput | None:
    """The remembered outcome of checking `path` in this form, if nothing it used has changed."""
    try:
        return CheckOutput(**load_cached(path, form))
    except TypeError:
        return None


def store_outcome(path: str, form: str, sources: Iterable[str], outcome: CheckOutput) -> None:
    """Keeps an outcome, unless a file cannot be read or the cache not written: it is no need."""
    store_cached(path, form, sources, outcome._asdict())


def load_cached(path: str, form: str, whole: bool = False) -> Any:
    """The JSON that was kept about a program in some form; None when something it depends on has
    changed. `whole` is for what depends on all of the compiler and of the runtime."""
    try:
        entry = _read_private(_entry_file(path, form, whole))
        same = all(_digest(Path(name)) == digest for name, digest in entry["files"].items())
        if same and entry["tree"] in (None, _tree(path)):
            return entry["outcome"]
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        return None
    return None


def store_cached(
    path: str, form: str, sources: Iterable[str], data: Any, whole: bool = False
) -> None:
    """Keeps JSON about a program for `load_cached`. Nothing is kept when a file cannot be read, or
    the cache not written."""
    try:
        files = {name: _digest(Path(name)) for name in (path, *sources, _manifest(path))}
    except (OSError, ValueError):
        return
    store_with_digests(path, form, files, data, whole)


def manifest_digest(path: str) -> Digests | None:
    """That of a program's manifest, to be taken before it is read. None if it cannot be read."""
    try:
        return {_manifest(path): _digest(Path(_manifest(path)))}
    except (OSError, ValueError):
        return None


def digests_read(sources: dict[str, str]) -> Digests:
    """Those of the texts as they were read: a file may have been saved again since."""
    return {
        name: hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()
        for name, text in sources.items()
    }


def store_with_digests(
    path: str, form: str, files: Digests, data: Any, whole: bool = False
) -> None:
    """As `store_cached`, for who has the digests of the sources and of the manifest."""
    names = files.keys() - {_manifest(path)}
    root = Path(path).resolve().parent
    if any(not Path(name).resolve().is_relative_to(root) for name in names):
        return  # found through the working directory or a shared library: too much to watch
    try:
        tree = _tree(path) if len(names) > 1 else None
        text = json.dumps({"files": files, "tree": tree, "outcome": data})
        if len(text) < ENTRY_BYTES_MAX:
            _write(_entry_file(path, form, whole), text)
    except (OSError, ValueError):
        return


@contextmanager
def model_cache() -> Iterator[ModelCache]:
    """What models have answered before, and with this version. What is new is kept at the end."""
    from ..verify.model_cache import ModelCache

    memory = ModelCache(load_model_results(), _shipped)
    yield memory
    if memory.changed:
        store_model_results(memory.own)


def _shipped() -> dict[str, Any]:
    from ..verify.precomputed_models import precomputed_results  # it imports the models

    return precomputed_results()


def load_model_results() -> dict[str, Any]:
    """What models have answered (`somac.verify.model_cache`) with these very rules."""
    try:
        with _models_file().open(encoding="utf-8") as file:
            found = json.loads(file.read(ENTRY_BYTES_MAX))
            return found if isinstance(found, dict) else {}
    except (OSError, ValueError):
        return {}


def store_model_results(answers: dict[str, Any]) -> None:
    """Keeps them for `load_model_results`; of too many, those that were asked last."""
    items = list(answers.items())[-ENTRIES_MAX:]
    text = json.dumps(dict(items))
    try:
        if len(text) < ENTRY_BYTES_MAX:
            _write(_models_file(), text)
    except OSError:
        return


def _models_file() -> Path:
    key = hashlib.sha256(f"{__version__} {_full_fingerprint()}".encode()).hexdigest()[:40]
    return cache_folder() / f"check-models-{key}.json"


class TemplateCache:
    """Stores the bytecode of Jinja templates: compiling them takes longer than rendering them."""

    def get(self, key: str) -> bytes:
        """Return what was stored under `key`; nothing if it is missing, damaged or not private."""
        try:
            return bytes.fromhex(_read_private(self._file(key)))
        except (OSError, ValueError, TypeError):
            return b""

    def set(self, key: str, value: bytes, timeout: int | None = None) -> None:
        with suppress(OSError):  # the cache is optional
            _write(self._file(key), json.dumps(value.hex()))

    def _file(self, key: str) -> Path:
        digest = hashlib.sha256(f"{sys.version} {_full_fingerprint()} {key}".encode()).hexdigest()
        return cache_folder() / f"check-template-{digest[:40]}.json"


def cache_folder() -> Path:
    """$SOMA_CACHE_DIR, or `soma` in the user's cache folder. Raises OSError without a home."""
    named = os.environ.get("SOMA_CACHE_DIR")
    if named:
        return Path(named)
    base = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    if not os.path.isabs(base):
        raise OSError("there is no home directory to keep a cache in")
    return Path(base) / "soma"


def _entry_file(path: str, form: str, whole: bool) -> Path:
    program = _full_fingerprint() if whole else _compiler_fingerprint()
    key = "\0".join((__version__, program, os.getcwd(), path, form))
    return cache_folder() / f"check-{hashlib.sha256(key.encode()).hexdigest()[:40]}.json"


@cache
def _compiler_fingerprint() -> str:
    """A fingerprint of the compiler's files, so that a changed compiler forgets what it said."""
    package = Path(__file__).resolve().parent.parent
    parts = ("frontend", "check", "cli", "resolve")
    return _fingerprint([package, *(package / part for part in parts)])


@cache
def _full_fingerprint() -> str:
    """A fingerprint of the compiler and of the runtime."""
    package = Path(__file__).resolve().parent.parent
    roots = [package, package.parent / "somart"]
    if not (package / "templates").is_dir():  # in a checkout they are beside the package
        roots.append(package.parent / "templates")
    return _fingerprint(roots, below=True)


def _fingerprint(folders: Iterable[Path], below: bool = False) -> str:
    """Of the sources in some folders, and with `below` of those in their subfolders."""
    stats = []
    todo = [str(folder) for folder in folders]
    for folder in todo:  # grows while it is walked
        name = os.path.basename(folder)
        with os.scandir(folder) as entries:
            for entry in entries:
                if entry.name.endswith((".py", ".peg", ".j2")):
                    stat = entry.stat()
                    stats.append(f"{name}/{entry.name}:{stat.st_size}:{stat.st_mtime_ns}")
                elif below and entry.name != "__pycache__" and entry.is_dir():
                    todo.append(entry.path)
    return ",".join(sorted(stats))


def _manifest(path: str) -> str:
    return str(Path(path).parent / "soma.toml")


def _digest(path: Path) -> str | None:
    try:
        return hashlib.sha256(path.read_bytes()).hexdigest()
    except FileNotFoundError:
        return None


def _tree(path: str) -> str:
    """A digest of the names of all `.cell` files below the program's folder."""
    names: list[str] = []
    visited = 0
    for folder, folders, files in os.walk(Path(path).resolve().parent):
        folders.sort()
        names.extend(os.path.join(folder, name) for name in sorted(files) if name[-5:] == ".cell")
        visited += 1 + len(files)
        if len(names) > TREE_FILES_MAX or visited > TREE_ENTRIES_MAX:
            raise ValueError("too many files to watch")
    return hashlib.sha256("\0".join(names).encode("utf-8", "surrogateescape")).hexdigest()


def _read_private(entry: Path) -> Any:
    """Return the JSON in a file; raise PermissionError if another user can have written it."""
    with entry.open(encoding="utf-8") as file:
        status = os.fstat(file.fileno())
        if status.st_uid != os.geteuid() or status.st_mode & _OTHERS_WRITE:
            raise PermissionError(f"'{entry}' is not private")
        return json.loads(file.read(ENTRY_BYTES_MAX))


def _write(target: Path, text: str) -> None:
    target.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    part = target.with_name(f"{target.name}.{os.getpid()}.part")  # tempfile takes 8 ms to import
    with open(part, "w", encoding="utf-8", opener=partial(os.open, mode=0o600)) as file:
        file.write(text)
    os.replace(part, target)
    _evict_oldest(target.parent)


def _evict_oldest(folder: Path) -> None:
    """Keeps the cache small: the older half goes when there are too many entries."""
    entries = list(folder.glob("check-*.json"))
    if len(entries) > ENTRIES_MAX:
        entries.sort(key=lambda path: path.stat().st_mtime_ns)
        for path in entries[: ENTRIES_MAX // 2]:
            path.unlink(missing_ok=True)
