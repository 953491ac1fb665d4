"""Helpers that check, compile and run a program for the checker's tests."""

from somac.check import check
from somac.codegen.generate import generate
from somac.codegen.in_memory import load_in_memory
from somac.frontend.load import load_text
from somac.manifest import Manifest
from somart.backends.sqlite.engine import StandaloneEngine
from somart.executor.app import App


def findings(text):
    """Return the diagnostics of a program that parses."""
    loaded = load_text(text)
    assert loaded.program is not None, loaded.diagnostics
    return check(loaded.program, Manifest())


def errors(text):
    """Return the error codes that `check` reports, in order."""
    return [d.code for d in findings(text) if d.code.startswith("E")]


def compiled(text):
    """Compile and load a program."""
    return load_in_memory(generate(load_text(text).program, Manifest(), runtime="somart"))


def app_of(text):
    """Return an app for the program, with empty memory."""
    return App(compiled(text), StandaloneEngine(None))
