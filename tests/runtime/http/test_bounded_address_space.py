"""A node runs when `ulimit` allows less address space than its usual stack size."""

import subprocess
import sys
from pathlib import Path

import pytest

RECURSING = """
import sys
from somart.core.base.thread_stacks import recursion_limit
from somart.core.node.shutdown_signals import run_on_deep_stack

def down(depth):
    reached.append(depth)
    return list(map(down, [depth + 1]))  # with frames of C between those of Python

def body():
    sys.setrecursionlimit(recursion_limit())
    try:
        down(0)
    except RecursionError:
        print(len(reached))

reached = []
run_on_deep_stack(body)
"""
PROGRAM = """cell Deep {
    on run() {
        print(down(1000))
        print((try { ever(0) }).error)
    }
    on down(n: Int) { if n == 0 { 0 } else { down(n - 1) + 1 } }
    on ever(n: Int) { [1] |> map(x => ever(n + 1)) }
}
"""
EMBEDDING = """
from contextlib import asynccontextmanager
from somart.core.node.event_loop_thread import LoopPortal

@asynccontextmanager
async def life():
    yield "open"

portal = LoopPortal(life(), "deep", 0)
print(portal.value)
portal.close()
"""

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="others do not keep to the bounds")


def bounded(option: str, *words: str) -> str:
    """Run Python with a 512 MiB limit and return its output."""
    shell = ["sh", "-c", f'ulimit {option} 524288 && exec "$@"', "sh"]
    ran = subprocess.run([*shell, sys.executable, *words], capture_output=True, timeout=60)
    assert (ran.returncode, ran.stderr) == (0, b"")
    return ran.stdout.decode()


@pytest.mark.slow
@pytest.mark.parametrize("option", ["-v", "-d"])
def test_handlers_get_a_stack_that_fits_and_cannot_overflow_it(option: str) -> None:
    assert int(bounded(option, "-c", RECURSING)) > 512


@pytest.mark.slow
def test_soma_run_gets_a_stack_that_fits(tmp_path: Path) -> None:
    (tmp_path / "deep.cell").write_text(PROGRAM)
    depth, error, *_ = bounded("-v", "-m", "somac", "run", str(tmp_path / "deep.cell")).splitlines()
    assert depth == "1000"
    assert "stack overflow" in error


@pytest.mark.slow
def test_an_embedded_program_gets_a_stack_that_fits() -> None:
    assert bounded("-v", "-c", EMBEDDING) == "open\n"
