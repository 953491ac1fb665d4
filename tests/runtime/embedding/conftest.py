"""The program that most of these tests call."""

from __future__ import annotations

import pytest
from embedding_programs import ORDERS, compiled

from somart import ProgramSpec


@pytest.fixture(scope="session")
def orders() -> ProgramSpec:
    return compiled(ORDERS)
