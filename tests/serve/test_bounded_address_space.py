"""A node runs where `ulimit` gives it less address space than its stack takes elsewhere."""

from __future__ import annotations

import subprocess
import sys

import pytest

RECURSING = """
import sys
from somart.stopping import deep_thread, recursion_limit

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
deep_thread(body)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="other systems do not keep to these bounds")
@pytest.mark.parametrize("option", ["-v", "-d"])
def test_handlers_get_a_stack_that_fits_and_cannot_overflow_it(option: str) -> None:
    bounded = ["sh", "-c", f'ulimit {option} 524288 && exec "$@"', "sh"]
    ran = subprocess.run(
        [*bounded, sys.executable, "-c", RECURSING], capture_output=True, text=True, timeout=60
    )
    assert (ran.returncode, ran.stderr) == (0, "")
    assert int(ran.stdout) > 512
