"""Loads, compiles and builds the programs of tests."""

import struct
import sys
from contextlib import contextmanager
from importlib import import_module
from importlib.util import cache_from_source
from pathlib import Path
from unittest.mock import patch

from somac.cli import run_command
from somac.cli.pipeline.compile_pipeline import CompilationUnit
from somac.codegen import generate, load_in_memory
from somac.load import load_text, read_source
from somac.manifest import Manifest
from tests.support.faces import add_faces, with_faces
from tests.support.paths import ROOT


def _program_of(loaded):
    assert loaded.program is not None, loaded.diagnostics
    return loaded.program


def load_program(text, *, path="app.cell"):
    """Parse a program and its imports, without checking it."""
    return _program_of(load_text(text, path))


def compile_program(program, manifest=None, **options):
    """Generate the modules of a loaded program, import them, and return its `ProgramSpec`."""
    return load_in_memory(generate(program, manifest or Manifest(), runtime="somart", **options))


def compile_text(text, *, path="app.cell", manifest=None):
    """Return the `ProgramSpec` of a program's source, `with_faces`."""
    return compile_program(load_program(with_faces(text), path=path), manifest)


def compile_file(path, manifest=None):
    """Return the `ProgramSpec` of a file, `with_faces`."""
    return compile_text(read_source(Path(path)), path=str(path), manifest=manifest)


def without_checker():
    """Return a context in which the commands of this process run a program despite its errors."""
    return patch.object(CompilationUnit, "errors", ())


def build_package(path, dist, *options):
    """Run `soma build` on a file after `add_faces`, and return the output folder."""
    add_faces(path)
    assert run_command(["build", str(path), "-o", str(dist), *options]) == 0
    return dist


@contextmanager
def imported_package(dist, module):
    """Import a module of a built package, and unload the whole package afterwards."""
    package = module.partition(".")[0]
    sys.path.insert(0, str(dist))
    try:
        yield import_module(module)
    finally:
        sys.path.remove(str(dist))
        for name in [name for name in sys.modules if name.partition(".")[0] == package]:
            del sys.modules[name]


RUNTIME = ROOT / "somart"


def share_bytecode(folder: Path) -> None:
    """Give the vendored runtimes in a folder the bytecode of their originals.

    Otherwise each built package spends most of its first start compiling the same modules.
    """
    for runtime in (*folder.glob("*/_somart"), *folder.glob("dist/*/_somart")):
        for copy in runtime.rglob("*.py"):
            original = RUNTIME / copy.relative_to(runtime)
            cached, target = (Path(cache_from_source(str(path))) for path in (original, copy))
            if target.exists() or not cached.exists():
                continue
            bytecode = cached.read_bytes()
            # A copy may have a trailing comment for mypy; a placeholder is a different module.
            if bytecode[8:16] == _stamp(original) and copy.read_bytes().startswith(
                original.read_bytes()
            ):
                target.parent.mkdir(exist_ok=True)
                target.write_bytes(bytecode[:8] + _stamp(copy) + bytecode[16:])


def _stamp(source: Path) -> bytes:
    """Return the modification time and size that a `.pyc` header records for its source."""
    return struct.pack("<II", int(source.stat().st_mtime), source.stat().st_size)
