"""The cache of the latest compilation of a program.

This module does not import the compiler, so an unchanged program starts without it.
"""

from __future__ import annotations

import marshal
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

lazy from somart.core.txn.program import ProgramSpec

from ...compiled_program import CompiledModules, Purpose
from ...input_files import Digests
from .proof_store import stored_proofs
from .result_cache import load_bytes, store_bytes
lazy from ...codegen.reuse.cell_cache import StoredCell


class CompiledProgram(NamedTuple):
    """A compiled program, its check results for the dashboard, and its `/static/` folder.

    `digest` is the `sources_digest`, under which its proofs may be stored later.
    """

    modules: CompiledModules
    promises: dict[str, list[str]]
    static: str
    digest: str

    def spec(self) -> ProgramSpec:
        """Import the modules and return the program's spec."""
        spec = self.modules.load()
        proofs = stored_proofs(self.digest) if spec.proved_rules else frozenset[str]()
        return replace(spec, promises=self.promises, proofs=proofs)


class Compilation(NamedTuple):
    """A program that can run for as long as its `inputs` are unchanged, if it has any.

    Its `cells` serve later versions too.
    """

    program: CompiledProgram
    cells: Mapping[str, StoredCell]
    inputs: Digests | None = None
    test_files: Sequence[str] = ()


class ProgramStore:
    """The `latest` compilation of the program at `path` with the test files `also`.

    Each `purpose` has an entry of its own, and so has a `variant`, such as another revision.
    """

    def __init__(
        self,
        path: str,
        also: Sequence[Path] = (),
        purpose: Purpose = Purpose.ANY_BACKEND,
        variant: str = "",
    ) -> None:
        self.path, self.also, self.purpose = path, also, purpose
        self.is_shared = True
        """Whether other processes get the compilations that are saved."""
        self._form = f"program {bool(also)} {purpose.name} {variant}"

    @cached_property
    def latest(self) -> Compilation | None:
        if (data := load_bytes(self.path, self._form)) is None:
            return None
        modules, facts, others = marshal.loads(data)
        return Compilation(CompiledProgram(CompiledModules(*modules), *facts), *others)

    def complete(self) -> Compilation | None:
        """Return the latest compilation if it was checked, and had the same test files."""
        latest = self.latest
        is_complete = latest and latest.inputs and latest.test_files == [*map(str, self.also)]
        return latest if is_complete else None

    def save(self, compilation: Compilation) -> None:
        """Replace the latest compilation. If the cache is unwritable, this object still has it."""
        self.latest = compilation
        if self.is_shared:
            (modules, *facts), *others = compilation
            data: Any = tuple(modules), facts, others
            store_bytes(self.path, self._form, marshal.dumps(data))
