"""The fixture that runs a test on a backend."""

import pytest


@pytest.fixture
def backend(request, tmp_path):
    """The backend that the test's indirect parameter names, or else one node."""
    from tests.runtime.rules.rule_backends import Backend

    name = getattr(request, "param", "node")
    fixture = {"postgres": "database_url", "shards": "shard_urls"}.get(name)
    return Backend(name, tmp_path, fixture and request.getfixturevalue(fixture))
