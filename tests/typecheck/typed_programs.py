"""Helpers for the type checker's tests."""

from dataclasses import replace
from pathlib import Path

from somac.check import check
from somac.codegen.generate import generate
from somac.codegen.in_memory import load_in_memory
from somac.frontend.diagnostics import Severity
from somac.frontend.load import load_text
from somac.manifest import Manifest
from somart.backends.sqlite.engine import StandaloneEngine
from somart.executor.app import App

LIBRARY = Path(__file__).with_name("library.cell").read_text("utf-8")


def loaded(text, edition="2027"):
    result = load_text(text, edition=edition)
    assert result.program is not None, result.diagnostics
    return result.program


def rejections(text, edition="2027"):
    """Return the errors that `check` reports."""
    return [d for d in check(loaded(text, edition), Manifest()) if d.severity is Severity.ERROR]


def running(text, edition="2027"):
    """Return an app for the program, with empty memory."""
    spec = load_in_memory(generate(loaded(text, edition), Manifest(), runtime="somart"))
    return App(spec, StandaloneEngine(None))
