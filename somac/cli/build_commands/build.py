"""`soma build`: compiles a source file to a Python package on disk."""

import json
import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Any

from somart.core.model.program_spec import FRONTEND_FOLDER, PYTHON_FOLDER
lazy from somart.core.http.routes.frontend import is_built, missing_index
lazy from somart.core.http.routes.static_files import confine, is_private

from ...frontend.base.gc_pause import gc_paused
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import Program
from ...resolve.code.scenario_helpers import without_helpers
from ..base.terminal import print_error, print_stderr, print_stdout, progress, report_diagnostics
from ..pipeline.compile_pipeline import CompilationUnit, read, static_folder
from ..pipeline.proof_store import store_proofs
from ..pipeline.result_cache import load_bytes, store_bytes
lazy from ...check import check
lazy from ...codegen import GeneratedProgram, generate
lazy from ...codegen.certificate import certificate
lazy from ...codegen.package import (
    PackageOptions,
    UnmanagedFilesError,
    format_data,
    package_files,
    package_name,
    project_name,
    shared_runtime_requirement,
    write_package,
)
lazy from ...codegen.reuse.cell_cache import CellCache
lazy from ...deploy.settings import backend_conflict
lazy from .build_formatting import formatted
lazy from .build_verification import report_verification, verification_of
lazy from .python_files import PythonFiles

STATIC = "static"


def build_package(
    path: str,
    out: str,
    package: str | None,
    shared: bool,
    force: bool,
    with_compiler: bool = False,
    backend: str | None = None,
    verify: bool = False,
) -> int:
    """Run `soma build FILE -o OUT`: check the program, then write an installable package."""
    with progress("building"):
        unit = read(path)
        findings = None if unit is None else _checked(unit)
        if unit is None or findings is None or _report_missing_frontend(unit):
            return 1
        if backend and (conflict := backend_conflict(unit.program, unit.manifest, backend)):
            print_error(f"cannot build with `--backend {backend}`: {conflict}")
            return 1
        if (python := _python_files(unit)) is None:
            return 1
        with progress("building: verifying"), gc_paused():
            verified = verification_of(unit, verify)
        store_proofs(unit.program, unit.manifest, verified)
        if report_verification(verified):
            return 1
        certified = certificate(unit.program, findings, verified, python)
        name, files = _files(unit, certified, python, package, shared, with_compiler, backend)
        try:
            changed = write_package(files, Path(out), force=force)
        except UnmanagedFilesError as conflicting:
            print_error(f"{conflicting}; choose another folder or use --force")
            return 1
        except OSError as error:
            print_error(f"cannot write '{error.filename}': {error.strerror}")
            return 1
        except UnicodeEncodeError:
            print_error(f"cannot build '{path}': its name is not valid UTF-8; rename it")
            return 1
    print_stdout(f"built {out.rstrip('/')}/{name}: {len(files)} files, {changed} changed")
    if shared:
        print_stderr(
            f"note: the package needs {shared_runtime_requirement()}, which is on no package "
            "index: install it first, from the checkout or wheel of this compiler"
        )
    if verified.get("partial"):
        print_stderr("note: only required proofs were checked; `soma verify` checks all properties")
    return 0


def _report_missing_frontend(unit: CompilationUnit) -> bool:
    """Print an error and return True if the package would lack its front end."""
    if unit.manifest.serve.frontend is None:
        return False
    root = unit.path.parent / unit.manifest.serve.frontend
    if is_built(root):
        return False
    print_error(missing_index(root))
    return True


@gc_paused()
def _checked(unit: CompilationUnit) -> tuple[Diagnostic, ...] | None:
    findings = check(unit.program, unit.manifest)
    errors = [d for d in findings if d.severity is Severity.ERROR]
    if not errors:
        report_diagnostics(d for d in findings if d.code == "W445")  # it changes the package
        return findings
    report_diagnostics(errors)
    print_stderr(f"nothing was built: {len(errors)} error(s)")
    return None


def _files(
    unit: CompilationUnit,
    certified: dict[str, Any],
    python: dict[str, bytes],
    package: str | None,
    shared: bool,
    with_compiler: bool,
    backend: str | None,
) -> tuple[str, dict[str, str | bytes]]:
    generated = _generated(unit, "somart" if shared else "._somart")
    names = source_names(unit.program)
    modules, source_map = formatted(str(unit.path), generated, names)
    data: dict[str, str | bytes] = {names[s.path]: s.text for s in unit.program.sources}
    data.update({name: format_data(text) for name, text in generated.data_files.items()})
    data["source_map.json"] = json.dumps(source_map, ensure_ascii=False) + "\n"
    data.update(_static_files(static_folder(unit), STATIC))
    if frontend := unit.manifest.serve.frontend:
        data.update(_static_files(unit.path.parent / frontend, FRONTEND_FOLDER))
    data.update({f"{PYTHON_FOLDER}/{name}": content for name, content in python.items()})
    about = unit.manifest.package
    options = PackageOptions(
        name=package_name(package or about.package_of(unit.path.stem)),
        project=project_name(about.name if about.declared else package or unit.path.stem),
        version=about.version,
        description=about.description,
        source=names[unit.program.source.path],
        shared_runtime=shared,
        with_compiler=with_compiler,
        backend=backend,
        requires=unit.manifest.python.requires,
        certificate=certified,
        data=data,
    )
    return options.name, package_files(modules, options)


@gc_paused()
def _generated(unit: CompilationUnit, runtime: str) -> GeneratedProgram:
    """Generate the modules, lowering only the cells that differ from those of the last build."""
    path, form = str(unit.path), f"built cells {runtime}"
    cache = CellCache(json.loads(load_bytes(path, form) or "{}"))
    generated = generate(without_helpers(unit.program), unit.manifest, runtime=runtime, cache=cache)
    store_bytes(path, form, json.dumps(cache.used).encode())
    return generated


def source_names(program: Program) -> dict[str, str]:
    """Map each source path to its path in the package, relative to the main file's folder."""
    root = Path(program.source.path).resolve().parent
    names: dict[str, str] = {}
    for source in program.sources:
        path = Path(source.path).resolve()
        inside = path.is_relative_to(root)
        wanted = PurePosixPath(path.relative_to(root) if inside else Path("imported") / path.name)
        while str(wanted) in names.values():
            wanted = wanted.with_name(f"_{wanted.name}")
        names[source.path] = str(wanted)
    return names


def _python_files(unit: CompilationUnit) -> dict[str, bytes] | None:
    """Return the files of the Python handlers by their paths, or None after printing an error."""
    try:
        files = PythonFiles(unit)
        contents = {str(name): (files.root / name).read_bytes() for name in files.included}
    except (OSError, ValueError) as error:
        print_error(f"cannot collect the files of the Python handlers: {error}")
        return None
    if inferred := dict.fromkeys(name.parts[0] for name in files.inferred):
        print_stderr(f"note: the package has the data in {', '.join(map(repr, inferred))}")
    for name, reason in files.omissions().items():
        print_stderr(f"warning: {name!r} is left out of the package: {reason}")
    if files.omitted:
        print_stderr(
            'to include a file or confirm its omission, add "PATH" or "!PATH" to `[python] data`'
            " in soma.toml; a secret belongs in a setting"
        )
    return contents


def _static_files(root: Path, target: str) -> Iterator[tuple[str, bytes]]:
    """Yield the files that a node would serve from `root`, placed in the directory `target`."""
    real_root = os.path.realpath(root)

    def files_in(folder: Path, above: frozenset[str]) -> Iterator[tuple[str, bytes]]:
        for path in sorted(folder.glob("*")):
            name = path.relative_to(root).as_posix()
            real = confine(real_root, name)
            if real is None or real in above or not os.access(real, os.R_OK):
                continue
            if is_private(path.name) or name.encode(errors="replace").decode() != name:
                print_stderr(f"warning: {str(path)!r} is excluded from the package")
            elif path.is_dir():
                yield from files_in(path, above | {real})  # a link may lead to a parent
            elif path.is_file():
                yield f"{target}/{name}", path.read_bytes()

    return files_in(root, frozenset())
