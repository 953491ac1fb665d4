"""Ctrl-C reaches Python, also while z3 is solving."""

import subprocess
import sys

import pytest

SCRIPT = """
import os, signal, threading
from somac.verify.prover.smt.solver import Solver

received = []
signal.signal(signal.SIGINT, lambda *_: received.append("SIGINT"))
solver = Solver()
solver._send("(set-option :rlimit 0)(set-option :timeout 1000)")
solver._send("(declare-const x Int)(declare-const y Int)(declare-const z Int)")
sender = threading.Timer(0.3, os.kill, (os.getpid(), signal.SIGINT))
sender.start()
solver._send("(assert (= 33 (+ (* x x x) (* y y y) (* z z z))))(check-sat)")
sender.join()
print(received)
"""


@pytest.mark.slow
def test_the_solver_does_not_swallow_an_interrupt():
    done = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True)
    assert done.stdout == "['SIGINT']\n", done.stderr
