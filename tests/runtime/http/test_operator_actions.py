"""Operator actions on the dead-letter queue over HTTP, and their access control."""

import json
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from somart.core.base.dashboard_token import dashboard_token
from somart.core.http.auth.api_keys import new_key
from somart.core.http.auth.credentials import credentials_of
from somart.core.http.servers.application import SiteOptions
from somart.core.jobs.dispatcher import JobDispatcher
from tests.runtime.http.serve_cells import Client, Harness, run, serving
from tests.support.programs import compile_text

SOURCE = """
cell Till {
    memory { paid: Map<String, Int> [persistent] open: Map<String, Bool> [persistent] }
    on unlock() { open.set("till", true) }
    on charge(id: String) { later pay(id) [tries 1] }
    on pay(id: String) {
        require open.get("till") ?? false else 503 "the till is shut"
        paid.set(id, (paid.get(id) ?? 0) + 1)
    }
    on times(id: String) { paid.get(id) ?? 0 }
}
"""
Test = Callable[["Desk"], Awaitable[None]]


class Desk:
    """A served program with one job in the dead-letter queue, and an operator's key."""

    def __init__(self, client: Client, keys: dict[str, str]) -> None:
        self.client = client
        self.keys = keys

    async def state(self) -> Any:
        return await self.client.json("GET", f"/__soma/state?token={dashboard_token()}")

    async def until(self, holds: Callable[[Any], bool]) -> Any:
        """Poll until the state satisfies `holds`, and return it. `run` sets the timeout."""
        while True:
            state = await self.state()
            if holds(state):
                return state

    async def act(self, action: dict[str, str], *headers: str) -> tuple[int, Any]:
        body = json.dumps(action).encode()
        status, _, answer = await self.client.ask("POST", "/__soma/act", body, *headers)
        return status, json.loads(answer)

    def shows(self, user: str) -> str:
        return f"Authorization: Bearer {self.keys[user]}"


@pytest.fixture
def at_the_desk(tmp_path: Path) -> Callable[[Test], None]:
    """Return a function that runs a test against a server that dispatches jobs."""
    spec = compile_text(SOURCE, path="till.cell")
    made = {"ann": new_key("ann", ("operator",)), "bob": new_key("bob", ("clerk",))}
    (tmp_path / "keys").write_text("".join(f"{key.line()}\n" for _, key in made.values()))
    auth = {"keys": f"file:{tmp_path / 'keys'}"}
    spec = replace(spec, manifest=replace(spec.manifest, auth=auth))
    options = SiteOptions(credentials=credentials_of(spec))

    def begin(test: Test) -> None:
        async def main() -> None:
            async with serving(options, program=spec) as harness:
                await _given_up(harness, test, {user: shown for user, (shown, _) in made.items()})

        run(main, seconds=30, virtual=False)  # the state is cached for 0.5 real seconds

    return begin


async def _given_up(harness: Harness, test: Test, keys: dict[str, str]) -> None:
    dispatcher = JobDispatcher(harness.site.app, lambda _: None)
    harness.nursery.start_soon(dispatcher.run)
    desk = Desk(harness.client(), keys)
    await desk.client.json("POST", "/charge/a")
    await desk.until(lambda state: bool(calls(state)))
    await test(desk)


def calls(state: Any) -> list[Any]:
    """Return the jobs that need attention."""
    return [item for item in state["attention"] if item["kind"] == "call"]


def stopped(state: Any) -> Any:
    """Return the key of the job in the dead-letter queue."""
    [item] = calls(state)
    assert item["stopped"]
    assert "the till is shut" in item["message"]
    return item["calls"][0]["key"]


def test_a_dead_letter_job_is_retried(at_the_desk: Callable[[Test], None]) -> None:
    async def test(desk: Desk) -> None:
        key = stopped(await desk.state())
        await desk.client.json("POST", "/unlock")
        done = await desk.act({"do": "retry", "key": key}, desk.shows("ann"))
        assert done == (200, {"done": "The job will be retried.", "count": 1, "watched": [key]})
        state = await desk.until(lambda state: not calls(state))
        assert state["stored"] == {"waiting": 0}
        assert "Till.pay tried again by ann" in state["changes"][0]["what"]
        assert (await desk.client.json("GET", "/times/a"))["result"] == 1

    at_the_desk(test)


def test_a_dead_letter_job_is_cancelled(at_the_desk: Callable[[Test], None]) -> None:
    async def test(desk: Desk) -> None:
        action = {"do": "drop", "key": stopped(await desk.state())}
        assert await desk.act(action, desk.shows("ann")) == (
            200,
            {"done": "The job was cancelled."},
        )
        state = await desk.state()
        assert (calls(state), state["stored"]) == ([], {"waiting": 0})
        assert "Till.pay cancelled by ann" in state["changes"][0]["what"]
        again = await desk.act(action, desk.shows("ann"))
        assert again == (200, {"done": "No such job is in the dead-letter queue."})

    at_the_desk(test)


def test_a_queue_is_paused_by_name_and_stays_visible(
    at_the_desk: Callable[[Test], None],
) -> None:
    async def test(desk: Desk) -> None:
        [queue] = (await desk.state())["queues"]
        pause = {"do": "pause", "kind": "calls", **queue}
        assert (await desk.act({**pause, "what": "Till.pai"}, desk.shows("ann")))[0] == 400
        assert (await desk.act(pause, desk.shows("ann")))[0] == 200
        await desk.client.json("POST", "/unlock")
        await desk.client.json("POST", "/charge/b")
        [paused] = [one for one in (await desk.state())["attention"] if one["kind"] == "paused"]
        assert (paused["of"], paused["what"], paused["by"]) == ("calls", "Till.pay", "ann")
        _, _, metrics = await desk.client.ask("GET", "/__soma/metrics")
        assert b'soma_stored_calls{state="waiting"} 1\n' in metrics
        assert b'soma_stored_calls{state="stopped"} 1\n' in metrics
        assert (await desk.act({**pause, "do": "resume"}, desk.shows("ann")))[0] == 200
        state = await desk.until(lambda state: state["stored"] == {"waiting": 0})
        assert state["paused"] == []
        assert (await desk.client.json("GET", "/times/b"))["result"] == 1

    at_the_desk(test)


def test_operator_actions_reject_other_users_and_cross_origin_pages(
    at_the_desk: Callable[[Test], None],
) -> None:
    async def test(desk: Desk) -> None:
        action = {"do": "drop", "key": stopped(await desk.state())}
        for status, headers in (
            (401, ()),
            (401, ("Authorization: Bearer soma_wrong",)),
            (403, (desk.shows("bob"),)),
            (403, (desk.shows("ann"), "Origin: http://elsewhere.example")),
            (403, (desk.shows("ann"), "Sec-Fetch-Site: cross-site")),
        ):
            assert (await desk.act(action, *headers))[0] == status, headers
        assert stopped(await desk.state()) == action["key"]
        own = (desk.shows("ann"), "Origin: http://here")
        assert (await desk.act(action, *own))[0] == 200

    at_the_desk(test)
