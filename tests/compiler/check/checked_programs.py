"""Helpers that check, compile and run a program for the checker's tests."""

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from tests.support.programs import compile_text


def findings(text):
    """Return the diagnostics of a program that parses."""
    loaded = load_text(text)
    assert loaded.program is not None, loaded.diagnostics
    return check(loaded.program, Manifest())


def errors(text):
    """Return the error codes that `check` reports, in order."""
    return [d.code for d in findings(text) if d.code.startswith("E")]


def app_of(text):
    """Return an app for the program, with empty memory."""
    return App(compile_text(text), StandaloneEngine(None))
