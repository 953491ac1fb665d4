"""Fixtures for the test program and for each backend that can run it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from somart import ProgramSpec
from tests.backends.etcd.etcd_apps import program
from tests.backends.etcd.etcd_members import ETCD, Members
from tests.backends.stores.engine_hosts import (
    Host,
    embedded,
    of_three,
    on_etcd,
    on_postgres,
    remote,
    standalone,
)


@pytest.fixture(scope="module")
def endpoints(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, ...]]:
    """One member of etcd, if it is there."""
    if ETCD is None:
        pytest.skip("no `etcd` on this machine (Debian: apt-get install etcd-server)")
    found = Members(tmp_path_factory.mktemp("etcd"), 1)
    yield found.endpoints
    found.close()


@pytest.fixture(scope="session")
def spec() -> ProgramSpec:
    return program(Path(__file__).with_name("shop.cell"), edition=None)


@pytest.fixture(
    params=["standalone", "embedded", "embedded in three", "etcd", "remote", "postgres"]
)
def host(request: pytest.FixtureRequest, tmp_path: Path) -> Host:
    """Each engine in its turn."""
    if request.param == "etcd":
        return on_etcd(request.getfixturevalue("endpoints"))
    if request.param == "postgres":
        return on_postgres(request.getfixturevalue("database_url"))
    if request.param == "embedded in three":
        return of_three(tmp_path)
    return {"standalone": standalone, "embedded": embedded, "remote": remote}[request.param]
