from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.runtime.python.python_programs import Open, opened_in


@pytest.fixture
def open_program(tmp_path: Path) -> Iterator[Open]:
    with opened_in(tmp_path) as found:
        yield found
