"""The program that most of these tests call."""

import pytest

from somart import ProgramSpec
from tests.runtime.embedding.embedding_programs import ORDERS
from tests.support.programs import compile_text


@pytest.fixture(scope="session")
def orders() -> ProgramSpec:
    return compile_text(ORDERS)
