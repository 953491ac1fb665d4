"""Assembles generated modules into an installable Python package.

`package_files` is a pure function of the compiler's output, and `write_package` writes the result
to a directory. The writer records which files it wrote, and replaces or deletes only those.
"""

import hashlib
import json
import keyword
import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

lazy import black  # takes 90 ms, so import it only for a build
lazy from black.mode import TargetVersion

from somart.core.base.build_certificate import CERTIFICATE, seal_certificate
from somart.core.model.program_spec import FRONTEND_FOLDER
lazy from somart.data_commands.evaluation import COMPILER

from .. import __version__
from .python.templates import render, template_folder
from .runtime_vendoring import VENDORED_NAME, runtime_files, vendor_runtime

LINE_LENGTH = 100
STATIC = "static"  # the package's directory of static files
_COMPILER_REQUIREMENTS = ("parsimonious>=0.11,<0.12", "jinja2>=3.1.6")

WRITTEN = ".soma-build.json"  # lists the files of the last build, with their digests


@dataclass(frozen=True)
class PackageOptions:
    """Package settings. `name` is the import name and `project` the distribution name."""

    name: str
    project: str
    version: str = "0.1.0"
    description: str = ""
    source: str = "app.cell"  # as shown in banners
    shared_runtime: bool = False
    with_compiler: bool = False  # for `soma eval`; a shared runtime comes with one
    certificate: Mapping[str, Any] = frozendict()
    requires: tuple[str, ...] = ()  # the dependencies of Python handlers
    data: Mapping[str, str | bytes] = frozendict()  # sources, static files
    backend: str | None = (
        None  # the only backend to vendor; by default, all that the program can use
    )


class UnmanagedFilesError(Exception):
    """The output directory contains files that somac did not write. Nothing was changed."""


def package_name(text: str) -> str:
    """Derive an importable package name from the stem of a source file.

    Standard library names are avoided, so that `python -m json` does not start the package.
    """
    name = re.sub(r"\W", "_", text, flags=re.ASCII).lower().strip("_") or "app"
    if name[0].isdigit():
        name = f"cell_{name}"
    if keyword.iskeyword(name) or name in sys.stdlib_module_names or name == "dist":
        name += "_app"
    return name


def project_name(text: str) -> str:
    """Derive a distribution name that pip accepts: ASCII letters, digits and single hyphens."""
    name = re.sub(r"[^A-Za-z0-9]+", "-", text).strip("-").lower()
    return name or "app"


def shared_runtime_requirement() -> str:
    """Return the requirement for `--runtime shared`: this version, or a later patch of it."""
    major, minor = __version__.split(".")[:2]
    return f"soma-lang>={__version__},<{major}.{int(minor) + 1}"


def package_files(modules: Mapping[str, str], options: PackageOptions) -> dict[str, str | bytes]:
    """Return the distribution's files by path. `modules` maps file names to formatted sources."""
    runtime = "somart" if options.shared_runtime else f".{VENDORED_NAME}"
    inner: dict[str, str | bytes] = {
        "__init__.py": _template("__init__.py", options, runtime, has_types="types.py" in modules),
        "_service.py": _template("_service.py", options, runtime),
        "__main__.py": _template("__main__.py", options, runtime),
        "testing.py": _template("testing.py", options, runtime),
        "py.typed": "",
        **modules,
        **options.data,
    }
    inner[CERTIFICATE] = _certificate(options, inner)
    requirements: tuple[str, ...] = (shared_runtime_requirement(),)
    has_postgres = True
    if not options.shared_runtime:
        vendored = vendor_runtime(modules.values(), options.with_compiler, options.backend)
        inner.update(vendored.files)
        requirements, has_postgres = vendored.requirements, vendored.has_postgres
        if options.with_compiler:
            inner.update(_compiler_files())
            requirements += _COMPILER_REQUIREMENTS
    files = {f"{options.name}/{path}": content for path, content in inner.items()}
    files["pyproject.toml"] = _pyproject(options, files, requirements, has_postgres)
    files["README.md"] = _template("README.md", options, runtime)
    return files


def _compiler_files() -> Iterator[tuple[str, bytes]]:
    """Yield a copy of the compiler, with its templates and the core of the runtime."""
    compiler = Path(__file__).resolve().parents[1]
    roots = {"somac": compiler, "somac/templates": template_folder()}
    for file, text in runtime_files():
        yield f"{COMPILER}/somart/{file}", text.encode()
    for name, root in roots.items():
        for path in sorted(root.rglob("*")):
            if path.is_file() and "__pycache__" not in path.parts:
                yield f"{COMPILER}/{name}/{path.relative_to(root).as_posix()}", path.read_bytes()


def _certificate(options: PackageOptions, files: Mapping[str, str | bytes]) -> str:
    """Return the sealed certificate. It omits static files, which may change without a rebuild."""
    covered = {
        path: text if isinstance(text, bytes) else text.encode("utf-8", "surrogatepass")
        for path, text in files.items()
        if not path.startswith((f"{STATIC}/", f"{FRONTEND_FOLDER}/"))
    }
    whole = seal_certificate(options.certificate, covered)
    return json.dumps(whole, indent=2, ensure_ascii=False) + "\n"


def _template(name: str, options: PackageOptions, runtime: str, **more: object) -> str:
    return render(
        f"{name}.j2",
        compiler=__version__,
        package=options.name,
        project=options.project,
        command=options.project,
        description=options.description or f"{options.project}, a Soma program",
        source=options.source,
        runtime=runtime,
        shared=options.shared_runtime,
        shared_requirement=shared_runtime_requirement(),
        **more,
    )


def _pyproject(
    options: PackageOptions,
    files: Mapping[str, str | bytes],
    requirements: tuple[str, ...],
    has_postgres: bool,
) -> str:
    copies = [f"{options.name}/{folder}/" for folder in (VENDORED_NAME, "_compiler")]
    installed = {next(filter(path.startswith, copies), path) for path in files}
    return render(
        "pyproject.toml.j2",
        compiler=__version__,
        package=options.name,
        project=options.project,
        command=options.project,
        version=options.version,
        description=options.description or f"{options.project}, a Soma program",
        source=options.source,
        dependencies=(*requirements, *options.requires),
        has_postgres=has_postgres,
        shared=options.shared_runtime,
        installed=sorted(installed),
        listing=WRITTEN,
    )


def format_module(text: str) -> str:
    """Format Python source with black, using the generated package's settings."""
    mode = black.Mode(line_length=LINE_LENGTH, target_versions={TargetVersion.PY315})
    return black.format_str(text, mode=mode)


def format_data(text: str) -> str:
    """Format JSON as black would: what fits stays on one line, and the rest has an item on each."""
    return _json_lines(json.loads(text), "", "") + "\n"


def _json_lines(value: object, indent: str, label: str) -> str:
    line = indent + label + json.dumps(value)
    if len(line) < LINE_LENGTH or not (value and isinstance(value, dict | list)):
        return line
    inner = indent + "  "
    if isinstance(value, dict):
        items = [_json_lines(item, inner, f"{json.dumps(key)}: ") for key, item in value.items()]
        opening, closing = "{", "}"
    else:
        items = [_json_lines(item, inner, "") for item in value]
        opening, closing = "[", "]"
    return "\n".join([indent + label + opening, ",\n".join(items), indent + closing])


# --- writing -------------------------------------------------------------------------------------


def write_package(files: Mapping[str, str | bytes], out: Path, *, force: bool = False) -> int:
    """Write the files under `out` and delete those left over from an earlier build.

    Return the number of files that changed. Unless `force` is set, raise `UnmanagedFilesError` if
    `out` is neither empty nor an earlier build, or if a file that somac did not write would be
    overwritten. Raise `OSError` on I/O errors.
    """
    content = {path: _bytes(text) for path, text in files.items()}
    for path in content:
        _inside(path)
    before = _previous_build_files(out)
    if not force:
        _reject_unmanaged(content, before, out)
    for path in before.keys() - content.keys():  # first, since a folder may take a file's name
        _delete(out, path)
    changed = sum(_write(out / path, data) for path, data in content.items())
    listing = {path: hashlib.sha256(data).hexdigest() for path, data in sorted(content.items())}
    _write(out / WRITTEN, _bytes(json.dumps({"files": listing}, indent=1) + "\n"))
    return changed


def _bytes(content: str | bytes) -> bytes:
    return content if isinstance(content, bytes) else content.encode("utf-8")


def _inside(path: str) -> PurePosixPath:
    """Parse a relative path. Raise `ValueError` if it would leave the output directory."""
    pure = PurePosixPath(path)
    if pure.is_absolute() or ".." in pure.parts or "\\" in path or not pure.parts:
        raise ValueError(f"a package path must be relative and inside the package: {path!r}")
    return pure


def _previous_build_files(out: Path) -> dict[str, str]:
    """Return the last build's files with their digests, or {} if the list is missing or corrupt."""
    try:
        listing = json.loads((out / WRITTEN).read_text("utf-8"))["files"]
        return {str(path): str(digest) for path, digest in listing.items() if _inside(str(path))}
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return {}


def _reject_unmanaged(content: Mapping[str, bytes], before: Mapping[str, str], out: Path) -> None:
    if out.exists() and not out.is_dir():
        raise UnmanagedFilesError(f"{out} is a file, not a folder")
    if not out.exists() or not any(out.iterdir()):
        return
    if not before:
        raise UnmanagedFilesError(f"{out} contains files that somac did not write")
    for path in content:
        found = [out / path, *(out / path).rglob("*")] if path not in before else []
        if any(one.is_file() and one.relative_to(out).as_posix() not in before for one in found):
            raise UnmanagedFilesError(f"{out / path} was not written by somac")


def _write(path: Path, data: bytes) -> bool:
    """Replace a file atomically, unless it is unchanged. Return whether it was written."""
    if path.is_file() and path.read_bytes() == data:
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(path.name + ".part")
    temporary.write_bytes(data)
    temporary.replace(path)
    return True


def _delete(out: Path, path: str) -> None:
    """Delete a file of an earlier build, and any directories that become empty."""
    target = out / path
    if not target.resolve().is_relative_to(out.resolve()):
        return  # a directory was replaced by a symlink that points outside
    target.unlink(missing_ok=True)
    for folder in target.parents:
        if folder == out or not folder.is_dir() or any(folder.iterdir()):
            return
        folder.rmdir()
