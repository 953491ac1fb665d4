"""Fixtures for inventory: `pytest_plugins = ["app.testing"]` in conftest.py."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from . import PROGRAM
from ._somart.testing import TestApp, TestClock, stale_build_error

__all__ = ["TestApp", "TestClock", "soma_app"]


@pytest.fixture
def soma_app(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[TestApp]:
    """Yield the running program, with an empty data directory and a frozen clock.

    `soma_app.clock.move(hours=1)` advances the clock.
    """
    if error := stale_build_error(PROGRAM, request.path):
        pytest.fail(error, pytrace=False)
    with TestApp(PROGRAM, tmp_path / "soma_data") as app:
        yield app
