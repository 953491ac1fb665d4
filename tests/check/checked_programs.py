"""A program for the tests of the checker: what `check` says about it, and what it does."""

from somac.check import check
from somac.codegen.generate import generate
from somac.codegen.in_memory import load_in_memory
from somac.frontend.load import load_text
from somac.manifest import Manifest
from somart.backends.sqlite.engine import StandaloneEngine
from somart.executor.app import App


def findings(text):
    """The diagnostics of a program that can be read."""
    loaded = load_text(text)
    assert loaded.program is not None, loaded.diagnostics
    return check(loaded.program, Manifest())


def errors(text):
    """The codes of what `check` refuses, in order."""
    return [d.code for d in findings(text) if d.code.startswith("E")]


def compiled(text):
    """The program, ready to run."""
    return load_in_memory(generate(load_text(text).program, Manifest(), runtime="somart"))


def app_of(text):
    """The program with empty memory."""
    return App(compiled(text), StandaloneEngine(None))
