"""The HTTP client inside the attempt of a job: deadlines, connection limits and `Retry-After`."""

import gc
import math

import pytest
import trio
import trio.testing

from somart import std
from somart.core.base import limits
from somart.http_client.attempts import retry_after_ms
from tests.runtime.std.http_provider import attempt_of, no_proxy, provider, serving
from tests.support.waiting import until

__all__ = ["no_proxy"]  # fixtures


pytestmark = pytest.mark.slow


def test_a_request_inherits_the_deadline_of_its_attempt(monkeypatch):
    monkeypatch.setattr(limits, "HTTP_TIMEOUT_MS", 1)

    async def main():
        async with provider(hangs=True) as slow:
            with attempt_of(0.1) as attempt:
                await std.http_request("GET", slow.url)
            assert attempt.scope.cancelled_caught
            with attempt_of(math.inf):
                assert "error" in await std.http_request("GET", slow.url)

    trio.run(main)


def test_a_request_that_is_cancelled_while_it_is_sent_leaves_no_warning(recwarn):
    async def main():
        async def stop_reading(stream):
            await stream.receive_some()
            await trio.testing.wait_all_tasks_blocked()
            attempt.scope.cancel()
            await trio.sleep_forever()

        async with serving(stop_reading) as url:
            with attempt_of() as attempt:
                await std.http_request("POST", url, {"body": "x" * 30_000_000})
        gc.collect()
        return attempt.scope.cancelled_caught

    assert trio.run(main)
    assert not recwarn.list


def test_an_explicit_timeout_applies_in_a_job():
    async def main():
        async with provider(hangs=True) as slow:
            with attempt_of():
                return await std.http_request("GET", slow.url, {"timeout": 20})

    assert trio.run(main)["error"].endswith("no answer within 20 ms")


def test_a_hanging_host_does_not_delay_other_hosts(monkeypatch):
    monkeypatch.setattr(limits, "HTTP_CONNECTIONS", 4)
    results, idle, waiters = [], [], []

    async def job(url):
        with attempt_of() as attempt:
            attempt.on_idle = lambda is_idle: (idle.append(is_idle), waiters.append(attempt))
            results.append(await std.http_request("GET", url))

    async def impatient(url):
        with attempt_of():
            results.append(await std.http_request("GET", url, {"timeout": 5_000}))

    async def main():
        async with provider(hangs=True) as slow, provider() as healthy, trio.open_nursery() as jobs:
            for _ in range(6):
                jobs.start_soon(job, slow.url)
            await until(lambda: slow.requests == 2)
            jobs.start_soon(impatient, slow.url)
            assert (await std.http_request("GET", healthy.url))["body"] == {}
            assert (slow.requests, idle) == (2, [True] * 4)
            assert {attempt.scope.deadline for attempt in waiters} == {math.inf}
            clock.jump(10)
            await trio.lowlevel.checkpoint()
            slow.responds.set()

    clock = trio.testing.MockClock(rate=1)
    trio.run(main, clock=clock)
    assert [result["status"] for result in results] == [200] * 7
    assert idle == [True] * 4 + [False] * 4


@pytest.mark.parametrize("status", [200, 400])
def test_only_a_successful_body_with_an_error_key_is_noted_as_data(status):
    async def main():
        async with provider(status, '{"error": []}') as server:
            with attempt_of() as attempt:
                result = await std.http_request("GET", server.url)
        body = result.get("body", result)
        return [noted is body for noted in attempt.response_bodies]

    assert trio.run(main) == ([True] if status == 200 else [])


def test_the_last_failing_response_sets_the_delay():
    async def main():
        delays = []
        with attempt_of() as attempt:
            for status, seconds in [(429, 8), (200, 3), (503, "soon")]:
                async with provider(status, headers=f"Retry-After: {seconds}\r\n") as server:
                    await std.http_request("GET", server.url)
                delays.append(attempt.retry_after)
        return delays

    assert trio.run(main) == [8000, 8000, 0]


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (" 120 ", 120_000),
        ("Tue, 03 Mar 2026 10:00:07 GMT", 7000),
        ("Tuesday, 03-Mar-26 10:00:07 GMT", 7000),
        ("Tue Mar  3 10:00:07 2026", 7000),
        ("Tue, 03 Mar 2026 09:00:00 GMT", 1),
        ("4.0", 4000),
        ("0.25", 250),
        ("0", 1),
        *((bad, 0) for bad in ["", "-1", "nan", "²", "9" * 5000, "Tue, 33 Mar 2026 10:00:07 GMT"]),
    ],
    ids=lambda value: str(value)[:32],
)
def test_retry_after_is_seconds_or_a_date_on_the_clock_of_the_server(value, expected):
    headers = {"retry-after": value, "date": "Tue, 03 Mar 2026 10:00:00 GMT"}
    assert retry_after_ms(headers) == expected


@pytest.mark.parametrize("sent", [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf"])
def test_a_cancelled_attempt_closes_its_connection(sent):
    async def main():
        closed = trio.Event()

        async def stall(stream):
            await stream.receive_some()
            await stream.send_all(sent)
            await trio.testing.wait_all_tasks_blocked()
            attempt.scope.cancel()
            assert await stream.receive_some() == b""
            closed.set()

        async with serving(stall) as url:
            with attempt_of() as attempt:
                await std.http_request("GET", url)
            await closed.wait()
        return attempt.scope.cancelled_caught

    assert trio.run(main)
