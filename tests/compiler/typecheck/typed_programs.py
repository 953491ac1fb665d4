"""Helpers for the type checker's tests."""

import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import httpx
import trio

from somac.check import check
from somac.codegen.generate import generate
from somac.frontend.diagnostics import Severity
from somac.manifest import Manifest
from somart.asgi import AsgiApp
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.executor.app import App
from tests.support.paths import ROOT
from tests.support.programs import compile_program, load_program

LIBRARY = Path(__file__).with_name("library.cell").read_text("utf-8")


def rejections(text):
    """Return the errors that `check` reports."""
    return [d for d in check(load_program(text), Manifest()) if d.severity is Severity.ERROR]


def running(text):
    """Return an app for the program, with empty memory."""
    spec = compile_program(load_program(text))
    return App(spec, StandaloneEngine(None))


def responses(text, requests):
    """Serve the program, and return its response to each `(method, path, JSON body)`."""
    asgi = AsgiApp(compile_program(load_program(text)))

    async def send_all():
        client = httpx.AsyncClient(transport=httpx.ASGITransport(asgi), base_url="http://localhost")
        async with asgi.lifespan(), client:
            return [
                await client.request(method, path, json=body) for method, path, body in requests
            ]

    with TemporaryDirectory() as data, patch.dict(os.environ, SOMA_DATA=data):
        return trio.run(send_all)


def mypy_findings(programs, folder, cache):
    """Return what strict mypy reports about the packages that are generated from `programs`."""
    for number, program in enumerate(programs):
        package = folder / f"typed_{number}"
        package.mkdir()
        (package / "__init__.py").touch()
        for module in generate(program, Manifest(), runtime="somart").modules:
            (package / module.filename).write_text(module.text, "utf-8")
    command = [sys.executable, "-m", "mypy", "--strict", "--pretty", "--cache-dir", cache, "."]
    env = {**os.environ, "MYPYPATH": str(ROOT)}
    done = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr if done.returncode else ""
