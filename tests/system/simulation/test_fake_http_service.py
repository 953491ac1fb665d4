"""The simulated HTTP service: no request leaves the process, whichever builtin sends it."""

from random import Random

import trio
import trio.testing

from somart import std
from somart.sim.fake_http_service import FakeHttpService


def test_requests_with_an_idempotency_key_take_effect_once() -> None:
    outside = FakeHttpService(Random(1))
    statuses: list[int] = []

    async def main() -> None:
        for number in range(200):
            options = {"json": {"n": number}, "headers": {"Idempotency-Key": f"k{number // 4}"}}
            answer = await std.http_request("PUT", "https://pay.example/charge", options)
            statuses.append(answer["status"])
            assert ("error" in answer) == (answer["status"] == 0)
        with_key = await std.http_request(
            "POST", "https://pay.example/charge", {"json": {"key": "k0"}}
        )
        assert with_key["status"] != 200 or with_key["body"] == {"key": "k0"}

    plain = std.http_request
    with outside.intercept_calls():
        trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert std.http_request is plain
    assert {*statuses} == {0, 200, 503}
    assert len(outside.requests) == 201
    assert 45 <= len(outside.done) <= 50
