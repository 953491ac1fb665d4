"""Every backend is declared in a way that lets mypy check it against the interface."""

from inspect import getmembers, isfunction

import pytest

from somart.cluster.engine import ClusterEngine
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.storage.interface import StoreOf
from somart.postgres.sharded.store import ShardedStore
from somart.postgres.store.store import PostgresStore
from tests.system.simulation.remote_store import RemoteStore


@pytest.mark.parametrize(
    "backend", [StandaloneEngine, ClusterEngine, PostgresStore, ShardedStore, RemoteStore]
)
def test_backend_inherits_the_interface_and_overrides_every_method(backend: type) -> None:
    assert StoreOf in backend.__mro__
    inherited = [
        name
        for name, method in getmembers(StoreOf, isfunction)
        if not name.startswith("_") and getattr(backend, name) is method
    ]
    assert inherited == []
