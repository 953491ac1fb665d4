"""The files of the cache, and the results of `check` and `verify` in it.

An entry lists the digests of the paths that the result depends on: the sources, the manifest, and
the places where a new file would change an import. The key includes the files of the compiler and
the runtime. Commands execute cached code, so an entry is used only if no other user can have
written it.
"""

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
from typing import Any, NamedTuple

from somart.core.base.system import user_id

from ... import __version__
from ...input_files import Digests as Digests
from ...input_files import changed_paths
lazy from ...verify.model_checker.logic.model_cache import ModelCache
lazy from ...verify.model_checker.precomputed_models import precomputed_results

ENTRY_BYTES_MAX = 64 * 1024 * 1024  # of model results, which accumulate over edits
CACHE_BYTES_MAX = 1024**3
ENTRIES_MAX = 1000
_OTHERS_WRITE = 0o022
_CHECKSUM_BYTES = 32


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


def store_outcome(path: str, form: str, inputs: Digests, outcome: CheckOutput) -> None:
    """Cache the output of a check. I/O errors are ignored."""
    store_cached(path, form, inputs, outcome._asdict())


def load_cached(path: str, form: str) -> Any:
    """Return the JSON cached for a program under `form`, or None if it is missing or stale."""
    try:
        entry = json.loads(_read_private(_entry_file(path, form)))
        if not changed_paths(entry["files"]):
            return entry["outcome"]
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return None
    return None


def store_cached(path: str, form: str, inputs: Digests, data: Any) -> None:
    """Cache JSON data for as long as a program's `inputs` are unchanged. I/O errors are ignored."""
    if os.path.isfile(path):  # a pipe cannot be read twice
        store_with_digests(path, form, inputs, data)


def digests_read(sources: dict[str, str]) -> Digests:
    """Return the digests of the sources as loaded, since the files may have changed since."""
    return {
        name: hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()
        for name, text in sources.items()
    }


def store_with_digests(path: str, form: str, files: Digests, data: Any) -> None:
    """Cache JSON data for as long as `files` have these digests. I/O errors are ignored."""
    with suppress(OSError, ValueError):
        _write(_entry_file(path, form), json.dumps({"files": files, "outcome": data}))


def load_bytes(path: str, form: str) -> bytes | None:
    """Return what `store_bytes` has saved for a program, unless it is missing or damaged."""
    with suppress(OSError, ValueError):
        return _read_checked(_entry_file(path, form, "bin"))
    return None


def store_bytes(path: str, form: str, data: bytes) -> None:
    """Save data with a checksum, since damaged code could do anything. Ignore I/O errors."""
    with suppress(OSError, ValueError):
        _write_checked(_entry_file(path, form, "bin"), data)


def load_lasting(key: str) -> Any:
    """Return what `store_lasting` has saved, or None if it is missing or damaged."""
    with suppress(OSError, ValueError):
        return json.loads(_read_checked(_lasting_file(key)))
    return None


def store_lasting(key: str, data: Any) -> None:
    """Save a little JSON data that is never evicted, since a node may need it to start."""
    with suppress(OSError, ValueError):
        _write_checked(_lasting_file(key), json.dumps(data).encode())


def _lasting_file(key: str) -> Path:
    digest = hashlib.sha256(f"{_full_fingerprint()} {key}".encode()).hexdigest()
    return cache_folder() / f"lasting-{digest[:40]}.bin"


@contextmanager
def model_cache(path: str) -> Iterator[ModelCache]:
    """Yield the cache of a program's model checking results, and save new results on exit."""
    memory = ModelCache(load_model_results(path), _shipped, partial(store_model_results, path))
    yield memory
    memory.flush()


def _shipped() -> dict[str, Any]:
    """Return the precomputed results. Passing their function itself would import the models."""
    return precomputed_results()


def load_model_results(path: str) -> dict[str, Any]:
    """Return the results saved by this exact version for the verifier's `ModelCache`."""
    try:
        models = json.loads(_read_checked(_models_file(path)))
        return models if isinstance(models, dict) else {}
    except OSError, ValueError:
        return {}


def store_model_results(path: str, results: dict[str, Any]) -> None:
    """Save results for `load_model_results`, keeping as many of the newest as fit."""
    newest = [json.dumps({key: results[key]})[1:-1] for key in reversed(results)][:ENTRIES_MAX]
    sizes = accumulate(len(entry) + 1 for entry in newest)
    kept = newest[: sum(size < ENTRY_BYTES_MAX for size in sizes)]
    with suppress(OSError):  # the cache is optional
        if kept:
            _write_checked(_models_file(path), f"{{{','.join(reversed(kept))}}}".encode())


def _models_file(path: str) -> Path:
    """Return the file of one program. In a shared one, the last writer would replace the others."""
    inputs = f"{_full_fingerprint()} {solver_fingerprint()} {Path(path).resolve()}"
    key = hashlib.sha256(inputs.encode("utf-8", "surrogateescape")).hexdigest()[:40]
    return cache_folder() / f"check-models-{key}.bin"


class TemplateCache:
    """Stores the bytecode of Jinja templates: compiling them takes longer than rendering them."""

    def get(self, key: str) -> bytes:
        """Return what was stored under `key`; nothing if it is missing, damaged or not private."""
        try:
            return bytes.fromhex(json.loads(_read_private(self._file(key))))
        except OSError, ValueError, TypeError:
            return b""

    def set(self, key: str, value: bytes, timeout: int | None = None) -> None:
        with suppress(OSError):  # the cache is optional
            _write(self._file(key), json.dumps(value.hex()))

    def _file(self, key: str) -> Path:
        digest = hashlib.sha256(f"{_full_fingerprint()} {key}".encode()).hexdigest()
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


def _entry_file(path: str, form: str, suffix: str = "json") -> Path:
    key = os.fsencode("\0".join((_full_fingerprint(), os.getcwd(), path, form)))
    return cache_folder() / f"check-{hashlib.sha256(key).hexdigest()[:40]}.{suffix}"


@cache
def _full_fingerprint() -> str:
    """Return a fingerprint of Python, the compiler and the runtime."""
    package = Path(__file__).resolve().parents[2]
    roots = [package, package.parent / "somart"]
    if not (package / "templates").is_dir():  # in a checkout, they are next to the package
        roots.append(package.parent / "templates")
    return f"{__version__} {sys.version} {sys.flags.optimize} {_fingerprint(roots, below=True)}"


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
                if entry.name.endswith((".py", ".peg", ".j2", ".toml", ".md", ".txt", ".json")):
                    stat = entry.stat()
                    stats.append(f"{name}/{entry.name}:{stat.st_size}:{stat.st_mtime_ns}")
                elif below and entry.name != "__pycache__" and entry.is_dir():
                    todo.append(entry.path)
    return hashlib.sha256(os.fsencode(",".join(sorted(stats)))).hexdigest()


def _read_private(entry: Path) -> bytes:
    """Return the contents of a file; raise PermissionError if another user can have written it."""
    with entry.open("rb") as file:
        status = os.fstat(file.fileno())
        user = user_id()
        if user is not None and (status.st_uid != user or status.st_mode & _OTHERS_WRITE):
            raise PermissionError(f"'{entry}' is not private")
        return file.read()


def _read_checked(entry: Path) -> bytes:
    """Return what `_write_checked` has saved in a private file; raise ValueError if damaged."""
    content = _read_private(entry)
    checksum, data = content[:_CHECKSUM_BYTES], content[_CHECKSUM_BYTES:]
    if hashlib.sha256(data).digest() != checksum:
        raise ValueError(f"'{entry}' is damaged")
    return data


def _write_checked(target: Path, data: bytes) -> None:
    _write(target, hashlib.sha256(data).digest() + data)


def _write(target: Path, content: str | bytes) -> None:
    target.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    part = target.with_name(f"{target.name}.{os.getpid()}.part")  # tempfile takes 8 ms to import
    with open(part, "wb", opener=partial(os.open, mode=0o600)) as file:
        file.write(content.encode() if isinstance(content, str) else content)
    os.replace(part, target)
    _evict_oldest(target.parent)


def _evict_oldest(folder: Path) -> None:
    """Delete the older half of the cache if it has too many entries or bytes."""
    # The prefix includes the unfinished files of commands that were killed.
    with os.scandir(folder) as files:
        entries = {file.path: file.stat() for file in files if file.name.startswith("check-")}
    size = sum(status.st_size for status in entries.values())
    if len(entries) > ENTRIES_MAX or size > CACHE_BYTES_MAX:
        oldest_first = sorted(entries, key=lambda path: entries[path].st_mtime_ns)
        for path in oldest_first[: len(entries) // 2]:
            Path(path).unlink(missing_ok=True)
