"""Programs in Soma for simulations, compiled once per process."""

from functools import cache
from pathlib import Path

from somac.cli.verify_commands.simulate import entry_points
from somac.load import load
from somac.manifest import load_manifest
from somart.core.txn.program import ProgramSpec
from somart.sim.random_clients import EntryPoint
from tests.support.programs import compile_program

FOLDER = Path(__file__).parent / "cells"


def program(name: str) -> tuple[ProgramSpec, tuple[EntryPoint, ...]]:
    """A program of the folder `cells`, and its handlers with the types of their parameters."""
    return compiled(FOLDER / f"{name}.cell")


@cache
def compiled(path: Path) -> tuple[ProgramSpec, tuple[EntryPoint, ...]]:
    """Compile an arbitrary program."""
    loaded = load(str(path))
    assert loaded.program is not None, loaded.diagnostics
    manifest, _ = load_manifest(str(path))
    spec = compile_program(loaded.program, manifest)
    return spec, entry_points(loaded.program, spec)
