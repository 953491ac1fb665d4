"""Makes the harnesses of real nodes, of the documentation and of certificates importable."""

import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path += [str(TESTS / name) for name in ("check", "cluster", "cluster_unit", "docs", "etcd")]
