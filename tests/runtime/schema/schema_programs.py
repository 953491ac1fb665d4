"""Opens versions of a program on one data directory, as a start does."""

from contextlib import contextmanager
from dataclasses import replace
from functools import cache

from somac.check.storage.former_names import former_name_errors
from somac.load import load_text
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.schema.start import check_schema_blocking
from tests.support.programs import compile_program


@cache
def compiled(text):
    loaded = load_text(text)
    assert not loaded.diagnostics, loaded.diagnostics
    program = loaded.program
    assert not list(former_name_errors(program))
    return compile_program(program)


@contextmanager
def started(folder, text, states_edition=False):
    """Yield the app. `app.warnings` has the lines that its start has logged."""
    spec = replace(compiled(text), states_edition=True) if states_edition else compiled(text)
    with spec.app_class(spec, StandaloneEngine(folder)) as app:
        app.warnings = []
        check_schema_blocking(app, app.warnings.append)
        yield app


def changed(text, changes):
    for before, after in changes.items():
        assert before in text, before
        text = text.replace(before, after)
    return text
