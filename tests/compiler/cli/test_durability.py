"""Only one process may use a data directory. For kills, see tests/soak/kill_campaign.py."""

import sys
from pathlib import Path

import pytest

from tests.support.nodes import Server


@pytest.mark.slow
def test_a_second_process_on_the_data_is_rejected(soma, cell, tmp_path: Path) -> None:
    program = cell("cell A { memory { m: Map [persistent] } on size() { m.len } }")
    assert soma("build", program).code == 0
    server = Server([sys.executable, "-m", "dist.app"], tmp_path, tmp_path / "data")
    try:
        with pytest.raises(AssertionError, match="is in use by another process"):
            Server([sys.executable, "-m", "dist.app"], tmp_path, tmp_path / "data")
    finally:
        assert server.stop() == 0
