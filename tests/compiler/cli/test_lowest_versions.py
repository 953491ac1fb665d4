"""The starter's commands work with the lowest versions that `pyproject.toml` allows."""

import ast
import os
import subprocess
import sys
import venv

import pytest

from tests.compiler.cli.environments import installing
from tests.support.nodes import Server
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

UV_VARIABLES = {
    "index-url": "UV_DEFAULT_INDEX",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "cert": "SSL_CERT_FILE",
}
"""The settings of pip that uv needs, which does not read them itself."""
ON_A_TERMINAL = "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))"


def run(*command, cwd=None, env=None):
    done = subprocess.run(
        command, cwd=cwd, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def index_of_pip():
    lines = run(sys.executable, "-m", "pip", "config", "list").splitlines()
    settings = dict(line.split("=", 1) for line in lines)
    return {
        variable: ast.literal_eval(settings[f"{section}.{name}"])
        for section in ("global", "install", ":env:")
        for name, variable in UV_VARIABLES.items()
        if f"{section}.{name}" in settings
    }


@pytest.fixture
def python(tmp_path, monkeypatch):
    """A Python that has the lowest direct dependencies, and finds Soma in the checkout."""
    venv.create(tmp_path / "venv", symlinks=True)
    python = tmp_path / "venv" / "bin" / "python"
    run(*installing(python), "uv")
    run(
        *(python.with_name("uv"), "pip", "install", "--python", python, "--no-cache"),
        *("--resolution", "lowest-direct", "--only-binary", ":all:"),
        *("--requirement", ROOT / "pyproject.toml"),
        env=os.environ | index_of_pip(),
    )
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))  # or nothing would be proved anew
    return python


def test_the_commands_of_the_starter_work(python, tmp_path):
    soma, project = (python, "-m", "somac"), tmp_path / "desk"
    run(*soma, "new", "desk", cwd=tmp_path)
    run(*soma, "check", cwd=project)
    assert " 0 failed" in run(*soma, "test", cwd=project)
    assert "proved" in run(*soma, "verify", cwd=project)
    run(*soma, "build", "-o", "dist", cwd=project)
    terminal = os.environ | {"PAGER": "cat", "TERM": "xterm-256color"}
    explanation = run(python, "-c", ON_A_TERMINAL, *soma, "explain", "timers", env=terminal)
    assert "every" in explanation

    (project / "tickets.csv").write_text("id,title\nt7,no tea\n")
    server = Server([*map(str, soma), "serve"], project, project / ".soma_data")
    try:
        assert server.call("/tickets", {"title": "no coffee"})["status"] == "open"
        run(*soma, "import", server.bus, "tickets.csv", cwd=project)
        run(*soma, "export", server.bus, "-o", "rows.jsonl", cwd=project)
    finally:
        assert server.stop() == 0
    rows = (project / "rows.jsonl").read_text()
    assert "no tea" in rows
    assert "no coffee" in rows

    run(*soma, "new", "notes", "--template", "product", cwd=tmp_path)  # for logins and mail
    assert " 0 failed" in run(*soma, "test", cwd=tmp_path / "notes")
