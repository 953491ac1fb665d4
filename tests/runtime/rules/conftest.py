"""Makes the in-process hosts importable."""

import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
FOLDERS = ("backends", "cluster", "cluster_unit", "etcd", "postgres", "prove", "schema")
sys.path += [str(TESTS / name) for name in FOLDERS]


@pytest.fixture
def backend(request, tmp_path):
    """The backend that the test's indirect parameter names, or else one node."""
    from rule_backends import Backend

    name = getattr(request, "param", "node")
    fixture = {"postgres": "database_url", "shards": "shard_urls"}.get(name)
    return Backend(name, tmp_path, fixture and request.getfixturevalue(fixture))
