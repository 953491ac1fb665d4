"""Helpers that check and run programs which produce HTML."""

from typing import Any

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from somart.core.http.routes.response_builder import reply
from tests.support.programs import compile_text


def codes(text: str) -> list[str]:
    """Return the diagnostic codes of a program."""
    program = load_text(text).program
    assert program is not None
    return [found.code for found in check(program, Manifest())]


def app_of(text: str, folder: str | None = None) -> App:
    """Return an app for the program, on a data directory or with empty memory."""
    spec = compile_text(text)
    return App(spec, StandaloneEngine(folder))


def page(template: str) -> App:
    """Return an app whose handler `show(v)` passes `template` to `markup`."""
    return app_of(f'cell A {{ on show(v: String) {{ markup("""{template}""") }} }}')


def served(value: Any) -> tuple[int, str, str]:
    """Return the status, content type and body of the response for a handler's result."""
    response = reply(value)
    return response.status, response.content_type, response.body.decode()
