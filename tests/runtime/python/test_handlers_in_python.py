"""Python handlers: argument and result types, errors, limits and transactions."""

import re
import subprocess
import sys
import threading
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from somac.resolve.code.python_modules import find_module
from somart.core.errors import SomaError
from tests.runtime.python.python_programs import Open
from tests.support.programs import build_package
from tests.support.waiting import WAIT_SECONDS, until

ECHO = """
def echo(value):
    if isinstance(value, dict):
        value["seen"] = True
    return value
"""


def echoing(declared: str, returns: str = "") -> str:
    arrow = f" -> {returns}" if returns else ""
    return f'cell A {{ on f(x: {declared}){arrow} [python("MODULE:echo"), pure] }}'


def test_function_arguments_and_results_are_copied(open_program: Open) -> None:
    text = """
    cell A {
        memory { kept: Map<String, Map> [persistent] }
        on note(x: Map) -> Map [python("MODULE:echo"), pure]
        on run() {
            let mine = { id: 1 }
            kept.set("a", note(mine))
            [mine, kept.get("a")]
        }
    }
    """
    app = open_program(text, ECHO)
    assert app.call("A", "run") == [{"id": 1}, {"id": 1, "seen": True}]


@pytest.mark.parametrize(
    ("declared", "returns", "given", "found"),
    [
        ("Int", "Float", 3, 3.0),
        ("List<Int>", "List<Int>", [1, 2.0], [1, 2]),
        ("Int?", "Int?", None, None),
        ("Map", "", {}, {"seen": True}),
    ],
)
def test_lossless_conversions_are_applied(
    open_program: Open, declared: str, returns: str, given: object, found: object
) -> None:
    result = open_program(echoing(declared, returns), ECHO).call("A", "f", [given])
    assert (result, type(result)) == (found, type(found))


@pytest.mark.parametrize(
    ("declared", "returns", "given", "message"),
    [
        ("Int", "", "many", 'f(): x: expected Int, got "many"'),
        ("String", "Int", "many", 'MODULE:echo has yielded "many", and f() declares Int'),
        (
            "List",
            "List<Map<String, Int>>",
            [{"a": "b"}],
            "MODULE:echo has yielded \"b\" at [0]['a'], and f() declares Int",
        ),
        ("Int", "String", 3, "MODULE:echo has yielded 3, and f() declares String"),
        ("Int?", "Int", None, "MODULE:echo has yielded null, and f() declares Int"),
    ],
)
def test_wrong_types_are_reported_with_their_location(
    open_program: Open, declared: str, returns: str, given: object, message: str
) -> None:
    app = open_program(echoing(declared, returns), ECHO)
    with pytest.raises(SomaError) as caught:
        app.call("A", "f", [given])
    assert re.sub(r"papers_\d+", "MODULE", str(caught.value)) == message


def test_operators_see_the_masked_message_of_an_exception(open_program: Open) -> None:
    text = 'cell A { on f(password: String) [python("MODULE:f")] }'
    app = open_program(text, "def f(password):\n    raise ValueError('refused ' + password)\n")
    with pytest.raises(SomaError, match=r"ValueError$"):
        app.call("A", "f", ["hunter2hunter2"])
    (errors,) = app.call_metrics.errors.values()
    assert "ValueError: refused" in errors.message
    assert "hunter2" not in errors.message


def test_an_exception_exposes_only_its_type(
    open_program: Open, capsys: pytest.CaptureFixture[str]
) -> None:
    text = 'cell A { on f(x: Int) [python("MODULE:f")] on g() { try { f(1) } } }'
    python = "def f(x):\n    raise ValueError('key=hidden')\n"
    app = open_program(text, python)
    message = app.call("A", "g")["error"]
    assert message.endswith(":f has failed: ValueError")
    told = capsys.readouterr().err
    assert "ValueError: key=hidden" in told
    assert ".py:2: raise ValueError('key=hidden')" in told


def test_an_import_failure_exposes_only_its_type(
    open_program: Open, capsys: pytest.CaptureFixture[str]
) -> None:
    app = open_program('cell A { on f() [python("MODULE:f")] }', "import no_such_library_at_all")
    with pytest.raises(SomaError, match=r":f cannot be loaded: ModuleNotFoundError$"):
        app.call("A", "f")
    assert "no_such_library_at_all" in capsys.readouterr().err


@pytest.mark.parametrize(("returned", "why"), [("{1.5: 2}", "keys"), ("object()", "object is no")])
def test_an_unsupported_value_is_rejected(open_program: Open, returned: str, why: str) -> None:
    app = open_program(
        'cell A { on f() [python("MODULE:f")] }', f"def f():\n    return {returned}\n"
    )
    with pytest.raises(SomaError, match=f"no value of Soma: .*{why}"):
        app.call("A", "f")


def test_a_lambda_cannot_be_passed_to_python(open_program: Open) -> None:
    text = 'cell A { on f(x: Any) [python("MODULE:echo"), pure] on g() { f(x => x) } }'
    with pytest.raises(SomaError, match="a lambda cannot go to Python"):
        open_program(text, ECHO).call("A", "g")


def test_coroutines_are_run(open_program: Open) -> None:
    python = "import asyncio\nasync def f():\n    await asyncio.sleep(0)\n    return 5\n"
    assert open_program('cell A { on f() [python("MODULE:f")] }', python).call("A", "f") == 5


# --- threads and processes ------------------------------------------------------------------------

SLEEPY = """
import os, threading
def nap(seconds):
    threading.Event().wait(seconds)
    return os.getpid()
def leave():
    os._exit(3)
"""


@pytest.mark.slow
@pytest.mark.parametrize("process", ["", ", process"])
def test_a_timeout(open_program: Open, process: str, tmp_path) -> None:
    text = f'cell A {{ on f(path: String) [python("MODULE:wait"), timeout(200ms){process}] }}'
    python = "import os, select\ndef wait(path):\n    while not os.path.exists(path):\n"
    app = open_program(text, f"{python}        select.select([], [], [], 0.01)\n")
    app.call("A", "f", [str(tmp_path)])
    with pytest.raises(SomaError, match=r"has no result after 0\.2 s"):
        app.call("A", "f", [str(tmp_path / "released")])
    (tmp_path / "released").touch()


@pytest.mark.slow
def test_a_process_is_kept_for_the_next_call_and_replaced_when_it_ends(open_program: Open) -> None:
    text = """
    cell A {
        on f(s: Float) [python("MODULE:nap"), process]
        on leave() [python("MODULE:leave"), process]
    }
    """
    app = open_program(text, SLEEPY)
    first, second = (app.call("A", "f", [0.0]) for _ in range(2))
    with pytest.raises(SomaError, match="has ended its process"):
        app.call("A", "leave")
    assert first == second != app.call("A", "f", [0.0])


@pytest.mark.slow
def test_other_handlers_run_during_a_python_call(
    open_program: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = """
    cell A {
        memory { n: Map<String, Int> [persistent] }
        on f() [python("MODULE:hold"), pure]
        on slow() { let was = n.get("n") ?? 0  f()  n.set("n", was + 1) }
        on ping() { n.set("n", (n.get("n") ?? 0) + 10) }
        on count() { n.get("n") }
    }
    """
    entered, released = threading.Event(), threading.Event()

    def hold() -> None:
        entered.set()
        assert released.wait(WAIT_SECONDS), "the other handler has not run"

    monkeypatch.setitem(sys.modules, "held_call", SimpleNamespace(hold=hold))
    app = open_program(text, "import held_call\ndef hold(): held_call.hold()")

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(app.invoke, "A", "slow")
            await until(entered.is_set)
            await app.invoke("A", "ping")
            released.set()

    trio.run(run)
    assert app.call("A", "count") == 11  # the first call reran after a conflict


# --- reporting ------------------------------------------------------------------------------------


def test_a_python_function_is_outside_the_transaction(open_program: Open) -> None:
    python = """
from somart import current_app
def f():
    current_app()
"""
    with pytest.raises(SomaError, match="has failed: LookupError"):
        open_program('cell A { on f() [python("MODULE:f")] }', python).call("A", "f")


def test_two_programs_can_use_the_same_module_name(open_program: Open, tmp_path: Path) -> None:
    app = open_program('cell A { on f() [python("MODULE:f")] }', "def f():\n    return 1\n")
    assert app.call("A", "f") == 1
    name = next(tmp_path.glob("papers_*.py"))
    other = tmp_path / "other"
    other.mkdir()
    (other / name.name).write_text("def f():\n    return 2\n")
    from somart.core.executor.python.function_loader import PythonFailure, call_function

    found = call_function(str(other), f"{name.stem}:f", [])
    assert isinstance(found, PythonFailure)
    assert "loaded already" in found.text


@pytest.mark.slow
def test_a_package_includes_its_python_modules(tmp_path: Path) -> None:
    (tmp_path / "words.py").write_text("import more\ndef f(x):\n    return more.twice(x)\n")
    (tmp_path / "more.py").write_text("def twice(x):\n    return x * 2\n")
    text = 'cell A { on f(x: Int) -> Int [python("words:f"), process] }'
    (tmp_path / "shop.cell").write_text(text)
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n[python]\nrequires = ["six"]\n')
    build_package(tmp_path / "shop.cell", tmp_path / "out")
    project = tomllib.loads((tmp_path / "out" / "pyproject.toml").read_text())
    assert project["project"]["dependencies"][-1] == "six"
    assert "shop/python/more.py" in project["tool"]["hatch"]["build"]["only-include"]
    (tmp_path / "words.py").unlink()
    script = "import shop\nwith shop.open_app(None) as app: print(app.call('A', 'f', 21))"
    command = [sys.executable, "-c", script]
    done = subprocess.run(
        command, cwd=tmp_path / "out", capture_output=True, text=True, timeout=60, check=False
    )
    assert (done.stdout, done.stderr) == ("42\n", "")


def test_an_alias_in_the_standard_library_is_found(tmp_path):
    assert find_module(tmp_path, "os.path").file.stem in ("posixpath", "ntpath")
    assert find_module(tmp_path, "os.paht") is None
