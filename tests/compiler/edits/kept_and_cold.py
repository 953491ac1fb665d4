"""Follows edits with a kept program, and compares each version with a cold compilation."""

import io
import shutil
from contextlib import redirect_stderr
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import NamedTuple

from somac.check import check
from somac.cli.pipeline.compile_pipeline import compile_modules
from somac.cli.pipeline.program_store import ProgramStore
from somac.cli.pipeline.watched_program import WatchedProgram
from somac.codegen import generate, modules_of
from somac.frontend.base.gc_pause import gc_paused
from somac.frontend.diagnostics import Severity
from somac.load import load
from somac.manifest import load_manifest
from somac.resolve.code.project_tests import with_test_files
from tests.compiler.edits.random_edits import KINDS, KINDS_IN_BODIES, BodyEditor
from tests.compiler.edits.warm_and_cold import Outcome, assert_equal
from tests.support.commands import call_soma
from tests.support.paths import ROOT
from tests.system.model.laws.constructs import generate_service


def _position(span):
    return span and (span.source.path, span.line, span.column, span.text)


def _outcome(diagnostics, compile):
    shown = [(_position(x.span), replace(x, span=None)) for x in diagnostics]
    has_errors = any(x.severity is Severity.ERROR for x in diagnostics)
    return Outcome(shown, None if has_errors else compile())


class Watcher:
    """Compiles as `--watch` does, and also gets the warnings, as the language server does."""

    def __init__(self, main):
        self._files = with_test_files(str(main))
        self._watched = WatchedProgram(ProgramStore(*self._files))
        self.program = None
        self.kept_versions = 0

    @gc_paused()
    def outcome(self):
        """Return the outcome of the current files, or None unless they load."""
        with redirect_stderr(io.StringIO()):
            unit = self._watched.unit(self._watched.load())
        if unit is None:
            return None
        self.kept_versions += unit.program is self.program
        self.program = unit.program
        return _outcome(check(unit.program, unit.manifest), lambda: compile_modules(unit))

    @gc_paused()
    def compare(self, context=""):
        """Return the outcome, which must be that of a cold compilation."""
        kept, loaded = self.outcome(), load(*self._files)
        if kept is None:  # no analysis has run
            return Outcome(loaded.diagnostics, None)
        program, manifest = loaded.program, load_manifest(self._files[0])[0]
        cold = _outcome(
            check(program, manifest),
            lambda: modules_of(generate(program, manifest, runtime="somart")),
        )
        assert_equal(kept, cold, context)
        return cold


class Chain(NamedTuple):
    """How many versions kept their analyses, and how many had diagnostics or could run."""

    kept: int
    diagnosed: int
    valid: int


def follow_chain(main, seed, length, kinds=()):
    """Compare `length` versions. The first edits have these `kinds`. Most errors are repaired."""
    rng = Random(seed)
    editor, watcher = BodyEditor(Path(main).parent, rng), Watcher(main)
    outcomes, undo = [watcher.outcome()], []
    wanted = iter(kinds)
    while len(outcomes) <= length:
        if undo and rng.random() < 0.7:
            kind, (file, text) = "repair", undo.pop()
        else:
            kind = next(wanted, "") or rng.choice(KINDS if rng.random() < 0.1 else KINDS_IN_BODIES)
            if (edit := getattr(editor, kind)()) is None:
                continue
            file, text = edit
            undo.append((file, file.read_text("utf-8")))
        file.write_text(text, "utf-8")
        outcomes.append(watcher.compare(f"edit {len(outcomes)} of seed {seed}: {kind} in {file}"))
        if outcomes[-1].modules is not None:
            undo.clear()
    valid = sum(outcome.modules is not None for outcome in outcomes[1:])
    return Chain(watcher.kept_versions, sum(bool(x.printed) for x in outcomes[1:]), valid)


def write_project(name, seed):
    """Write the starter, an example or a program of the tests, and return its main file."""
    folder = Path(f"{name}{seed}")
    if name == "starter":
        call_soma("new", str(folder), "--template", "product").check()
    elif name == "pages":
        shutil.copytree(Path(__file__).with_name("pages"), folder)
    elif name == "generated":
        files = generate_service(seed).files()
        files["soma.toml"] = '[package]\nname = "service"\nentry = "app.cell"\n'
        for path, text in files.items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_text(text, "utf-8")
    else:
        shutil.copytree(ROOT / "examples" / name, folder)
    return folder / load_manifest(folder / "soma.toml")[0].package.entry
