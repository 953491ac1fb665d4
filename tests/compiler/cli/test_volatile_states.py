"""A served program warns at startup if a restart would reset its states."""

import pytest

from tests.support.commands import SOMA
from tests.support.nodes import Server

PROGRAM = """
cell Coupons {
    memory { names: Map<String, Int> [%s] }
    state coupon { initial: fresh  fresh -> used }
    on redeem(code: String) { transition(code, "used") }
    on look(code: String) { get_status(code) }
}
"""


@pytest.mark.slow
@pytest.mark.parametrize("durability", ["ephemeral", "persistent"])
def test_startup_warns_that_a_restart_loses_states(tmp_path, durability):
    (tmp_path / "app.cell").write_text(PROGRAM % durability)
    command = [*SOMA, "serve", "app.cell"]
    first = Server(command, tmp_path, tmp_path / "data")
    first.call("/redeem/X")
    first.stop()
    again = Server(command, tmp_path, tmp_path / "data")
    state = again.call("/look/X")
    again.stop()
    line = " warning: the states of 'coupon' are lost on restart: no slot is [persistent]\n"
    assert (line in first.log) == (state == {"result": "fresh"}) == (durability == "ephemeral")
