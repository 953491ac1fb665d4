"""`check` parses the modules of Python handlers without running them."""

from pathlib import Path

import pytest

from somac.check import check
from somac.load import load
from somac.manifest import Manifest
from somac.resolve.code.python_modules import own_files


def found(folder: Path, target: str, params: str = "a: Int, b: Int") -> list[str]:
    source = folder / "app.cell"
    source.write_text(f'cell A {{ on f({params}) [python("{target}"), pure] }}')
    program = load(str(source)).program
    assert program is not None
    return [f"{d.code}: {d.fix}" for d in check(program, Manifest())]


@pytest.mark.parametrize(
    "python",
    [
        "def f(a, b): ...",
        "def f(a, b, c=1): ...",
        "def f(*all): ...",
        "def f(a, b, *, soma_attempt): ...",
        "async def f(a, b): ...",
        "from other import f",
        "from other import *",
        "f = print",
        "def __getattr__(name): return print",
        "globals()['f'] = print",
        "@cached\ndef f(): ...",
        "try:\n    from quick import f\nexcept ImportError:\n    def f(a): ...",
        "raise SystemExit('check must not run this')\ndef f(a, b): ...",
    ],
)
def test_compatible_python_signatures_are_accepted(tmp_path: Path, python: str) -> None:
    (tmp_path / "mine.py").write_text(python)
    assert found(tmp_path, "mine:f") == []


@pytest.mark.parametrize(
    ("target", "python", "finding"),
    [
        ("mine:f", "def f(a): ...", "E303: write `def f(a, b):`"),
        ("mine:f", "def f(a, b, c): ...", "E303: write `def f(a, b):`"),
        ("mine:f", "def f(a, b, *, c): ...", "E303: write `def f(a, b):`"),
        ("mine:draw", "def draws(a, b): ...", 'E302: write `python("mine:draws")`'),
        ("mine:draw", "x = 1", "E302: write `def draw(a, b):`"),
        ("mine:f", "def f(:", "E301: fix the syntax error in mine.py"),
        ("mime:f", "def f(a, b): ...", 'E301: write `python("mine:f")`'),
        ("mine.f", "def f(a, b): ...", 'E300: write `python("module:f")`'),
    ],
)
def test_incompatible_python_signatures_are_rejected(
    tmp_path: Path, target: str, python: str, finding: str
) -> None:
    (tmp_path / "mine.py").write_text(python)
    assert found(tmp_path, target) == [finding]


def test_required_python_modules_are_collected(tmp_path: Path) -> None:
    files = {
        "mine.py": "import json, helpers\nfrom shapes.round import circle",
        "helpers.py": "import mine",
        "shapes/__init__.py": "",
        "shapes/round.py": "from . import square",
        "shapes/square.svg": "",
        "shapes/__pycache__/round.pyc": "",
        "unrelated.py": "",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "app.cell").write_text('cell A { on f() [python("mine:f")] }')
    program = load(str(tmp_path / "app.cell")).program
    assert program is not None
    names = {path.relative_to(tmp_path).as_posix() for path in own_files(program)}
    assert names == set(files) - {"unrelated.py", "shapes/__pycache__/round.pyc"}
