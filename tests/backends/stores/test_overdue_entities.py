"""Finding overdue entities, on each engine and each of its nodes."""

import pytest

from somart import App, ProgramSpec
from somart.core.executor.operator_actions import manual_transition
from somart.core.operations.status.node_overview import state_of
from tests.backends.stores.engine_hosts import Calls, Host, run

QUICK, HELPED = "abcde", "fghij"


def stuck(app: App) -> list[str]:
    found = [one for one in state_of(app, {}, None)["attention"] if one["kind"] == "stuck"]
    return [late["id"] for one in found for late in one["entities"]]


def wait(calls: Calls, milliseconds: int) -> None:
    for app in calls.apps:
        app.engine.clock = lambda before=app.engine.clock: before() + milliseconds


@pytest.mark.slow
@pytest.mark.parametrize("host", ["standalone", "embedded", "embedded in three"], indirect=True)
def test_manually_moved_entities_do_not_hide_late_ones(host: Host, spec: ProgramSpec) -> None:
    async def test(calls: Calls) -> None:
        await calls("pay_all", [*QUICK, *HELPED, "z"])
        wait(calls, 3_000)
        for order in QUICK:
            await calls("send", order)
        wait(calls, 3_600_000)
        for order in HELPED:
            await manual_transition(
                calls.apps[0], calls.apps[0].Shop, "order", order, "sent", "ann"
            )
        assert set(await calls.everywhere("state_of", HELPED[-1])) == {"sent"}
        assert [stuck(app) for app in calls.apps] == [["z"]] * len(calls.apps)

    run(host, spec, test)
