"""Programs that make pages: what `check` says of them, and what they answer."""

from __future__ import annotations

from typing import Any

from somac.check import check
from somac.codegen.generate import generate
from somac.codegen.in_memory import load_in_memory
from somac.frontend.load import load_text
from somac.manifest import Manifest
from somart.backends.sqlite.engine import StandaloneEngine
from somart.executor.app import App
from somart.http.response_builder import reply


def codes(text: str) -> list[str]:
    """What `check` finds in a program."""
    program = load_text(text).program
    assert program is not None
    return [found.code for found in check(program, Manifest())]


def app_of(text: str, folder: str | None = None) -> App:
    """The program, on a folder or on empty memory."""
    program = load_text(text).program
    assert program is not None
    spec = load_in_memory(generate(program, Manifest(), runtime="somart"))
    return App(spec, StandaloneEngine(folder))


def page(template: str) -> App:
    """A program whose handler `show(v)` makes markup of this text."""
    return app_of(f'cell A {{ on show(v: String) {{ markup("""{template}""") }} }}')


def served(value: Any) -> tuple[int, str, str]:
    """Status, type and body of the answer to a handler's value."""
    response = reply(value)
    return response.status, response.content_type, response.body.decode()
