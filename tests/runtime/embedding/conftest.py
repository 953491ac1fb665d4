"""The program that most of these tests call."""

from __future__ import annotations

import pytest

from somart import ProgramSpec
from tests.runtime.embedding.embedding_programs import ORDERS, compiled


@pytest.fixture(scope="session")
def orders() -> ProgramSpec:
    return compiled(ORDERS)
