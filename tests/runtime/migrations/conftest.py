"""Makes the in-process hosts importable."""

import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
HOSTS = ("backends", "cluster", "cluster_unit", "etcd", "http", "model")
sys.path += [str(TESTS / name) for name in HOSTS]
