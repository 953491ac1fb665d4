"""Content-based cache of the results of `check` and `verify` and of programs compiled by `serve`.

An entry lists the digests of the files that the result depends on, including the manifest, which
may be missing. For a program with imports it also covers the names of the `.cell` files under its
folder, because a new file can change how an import resolves. The key includes the compiler's files
and, for `verify` and `serve`, the runtime's. `serve` executes cached code, so an entry is used only
if no other user can have written it.
"""

from __future__ import annotations

import hashlib
import json
import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from importlib.util import find_spec
from itertools import accumulate
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from somart.core.base.system import user_id

from .. import __version__

if TYPE_CHECKING:
    from ..verify.model_cache import ModelCache

ENTRY_BYTES_MAX = 4 * 1024 * 1024
TREE_FILES_MAX = 2000
TREE_ENTRIES_MAX = 20_000  # avoids scanning a whole home directory
ENTRIES_MAX = 1000
_OTHERS_WRITE = 0o022

Digests = dict[str, str | None]
"""Digests by file name. None stands for a missing file."""


class CheckOutput(NamedTuple):
    """The output of a check, as alternating stdout and stderr parts, and its exit code."""

    parts: list[list[str]]
    code: int


def cached_outcome(path: str, form: str) -> CheckOutput | None:
    """Return the cached output of checking `path` in format `form`, or None if it is stale."""
    try:
        return CheckOutput(**load_cached(path, form))
    except TypeError:
        return None


def store_outcome(path: str, form: str, sources: Iterable[str], outcome: CheckOutput) -> None:
    """Cache the output of a check. I/O errors are ignored."""
    store_cached(path, form, sources, outcome._asdict())


def load_cached(path: str, form: str, whole: bool = False) -> Any:
    """Return the JSON cached for a program under `form`, or None if it is missing or stale.

    Set `whole` for results that depend on the entire compiler and runtime.
    """
    try:
        entry = _read_private(_entry_file(path, form, whole))
        same = all(_digest(Path(name)) == digest for name, digest in entry["files"].items())
        if same and (entry["tree"] is None or entry["tree"] == _tree(path)):
            return entry["outcome"]
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        return None
    return None


def store_cached(
    path: str, form: str, sources: Iterable[str], data: Any, whole: bool = False
) -> None:
    """Cache JSON data about a program for `load_cached`. I/O errors are ignored."""
    try:
        files = {name: _digest(Path(name)) for name in (path, *sources, _manifest(path))}
    except (OSError, ValueError):
        return
    store_with_digests(path, form, files, data, whole)


def manifest_digest(path: str) -> Digests | None:
    """Return the manifest's digest, or None if it is unreadable. Call this before loading it."""
    try:
        return {_manifest(path): _digest(Path(_manifest(path)))}
    except (OSError, ValueError):
        return None


def digests_read(sources: dict[str, str]) -> Digests:
    """Return the digests of the sources as loaded, since the files may have changed since."""
    return {
        name: hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()
        for name, text in sources.items()
    }


def store_with_digests(
    path: str, form: str, files: Digests, data: Any, whole: bool = False
) -> None:
    """Cache data like `store_cached`, given the digests of the sources and the manifest."""
    names = files.keys() - {_manifest(path)}
    root = Path(path).resolve().parent
    if any(not Path(name).resolve().is_relative_to(root) for name in names):
        return  # imported through the working directory or a shared library: too much to track
    try:
        tree = _tree(path) if len(names) > 1 else None
        text = json.dumps({"files": files, "tree": tree, "outcome": data})
        if len(text) < ENTRY_BYTES_MAX:
            _write(_entry_file(path, form, whole), text)
    except (OSError, ValueError):
        return


@contextmanager
def model_cache(path: str) -> Iterator[ModelCache]:
    """Yield the cache of a program's model checking results, and save new results on exit."""
    from ..verify.model_cache import ModelCache

    memory = ModelCache(load_model_results(path), _shipped, partial(store_model_results, path))
    yield memory
    memory.flush()


def _shipped() -> dict[str, Any]:
    from ..verify.precomputed_models import precomputed_results  # imports the models

    return precomputed_results()


def load_model_results(path: str) -> dict[str, Any]:
    """Return the results saved by this exact version for `somac.verify.model_cache`."""
    try:
        with _models_file(path).open(encoding="utf-8") as file:
            found = json.loads(file.read(ENTRY_BYTES_MAX))
            return found if isinstance(found, dict) else {}
    except (OSError, ValueError):
        return {}


def store_model_results(path: str, results: dict[str, Any]) -> None:
    """Save results for `load_model_results`, keeping as many of the newest as fit."""
    newest = [json.dumps({key: results[key]})[1:-1] for key in reversed(results)][:ENTRIES_MAX]
    sizes = accumulate(len(entry) + 1 for entry in newest)
    kept = newest[: sum(size < ENTRY_BYTES_MAX for size in sizes)]
    with suppress(OSError):  # the cache is optional
        if kept:
            _write(_models_file(path), f"{{{','.join(reversed(kept))}}}")


def _models_file(path: str) -> Path:
    """Return the file of one program. In a shared one, the last writer would replace the others."""
    inputs = f"{__version__} {_full_fingerprint()} {solver_fingerprint()} {Path(path).resolve()}"
    key = hashlib.sha256(inputs.encode("utf-8", "surrogateescape")).hexdigest()[:40]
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
    """Return $SOMA_CACHE_DIR, or `soma` in the user's cache folder.

    Raises OSError if there is no home directory.
    """
    named = os.environ.get("SOMA_CACHE_DIR")
    if named:
        return Path(named)
    base = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    if not os.path.isabs(base):
        raise OSError("no home directory for the cache")
    return Path(base) / "soma"


def _entry_file(path: str, form: str, whole: bool) -> Path:
    program = _full_fingerprint() if whole else _compiler_fingerprint()
    key = "\0".join((__version__, program, os.getcwd(), path, form))
    return cache_folder() / f"check-{hashlib.sha256(key.encode()).hexdigest()[:40]}.json"


@cache
def _compiler_fingerprint() -> str:
    """Return a fingerprint of the compiler's files, so that changing them invalidates the cache."""
    package = Path(__file__).resolve().parent.parent
    return _fingerprint([package], below=True)


@cache
def _full_fingerprint() -> str:
    """Return a fingerprint of the whole compiler and runtime."""
    package = Path(__file__).resolve().parent.parent
    roots = [package, package.parent / "somart"]
    if not (package / "templates").is_dir():  # in a checkout, they are next to the package
        roots.append(package.parent / "templates")
    return _fingerprint(roots, below=True)


def solver_fingerprint() -> str:
    """Return a fingerprint of the installed z3, which takes too long to import for a cache hit."""
    spec = find_spec("z3")
    return "" if spec is None or spec.origin is None else _fingerprint([Path(spec.origin).parent])


def _fingerprint(folders: Iterable[Path], below: bool = False) -> str:
    """Return a fingerprint of the sources in `folders`, including subfolders if `below`."""
    stats = []
    todo = [str(folder) for folder in folders]
    for folder in todo:  # grows during iteration
        name = os.path.basename(folder)
        with os.scandir(folder) as entries:
            for entry in entries:
                if entry.name.endswith((".py", ".peg", ".j2", ".toml")):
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
    """Return a digest of the names of all `.cell` files under the program's folder."""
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
        user = user_id()
        if user is not None and (status.st_uid != user or status.st_mode & _OTHERS_WRITE):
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
    """Delete the older half of the cache if it has more than ENTRIES_MAX entries."""
    entries = list(folder.glob("check-*.json"))
    if len(entries) > ENTRIES_MAX:
        entries.sort(key=lambda path: path.stat().st_mtime_ns)
        for path in entries[: ENTRIES_MAX // 2]:
            path.unlink(missing_ok=True)
