"""Fixtures for the test program and for each backend that can run it."""

from pathlib import Path

import pytest

from somart import ProgramSpec
from tests.backends.stores.engine_hosts import (
    Host,
    embedded,
    of_three,
    on_postgres,
    remote,
    standalone,
)
from tests.support.programs import compile_file


@pytest.fixture(scope="session")
def spec() -> ProgramSpec:
    return compile_file(Path(__file__).with_name("shop.cell"))


@pytest.fixture(params=["standalone", "embedded", "embedded in three", "remote", "postgres"])
def host(request: pytest.FixtureRequest, tmp_path: Path) -> Host:
    """Each engine in its turn."""
    if request.param == "postgres":
        return on_postgres(request.getfixturevalue("database_url"))
    if request.param == "embedded in three":
        return of_three(tmp_path)
    return {"standalone": standalone, "embedded": embedded, "remote": remote}[request.param]
