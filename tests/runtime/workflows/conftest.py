"""Makes the compiled programs of migrations and the clusters of the model tests importable."""

import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path += [str(TESTS / name) for name in ("migrations", "model", "etcd")]
