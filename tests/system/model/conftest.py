"""Makes the harnesses of the simulator and of etcd importable."""

import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path += [str(TESTS / "simulation"), str(TESTS / "etcd")]
