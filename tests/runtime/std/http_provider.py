"""An HTTP provider on loopback, and the job attempt from which a test calls it."""

from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial

import pytest
import trio
import trio.testing

from somart.core.context.job_context import ATTEMPT, Attempt
from somart.http_client.pool import ready


@pytest.fixture(autouse=True)
def no_proxy(monkeypatch):
    monkeypatch.setenv("NO_PROXY", "*")


class Provider:
    """Sends `response` to each request once `responds` is set."""

    def __init__(self, status, body, headers):
        head = f"HTTP/1.1 {status} X\r\nContent-Type: application/json\r\nConnection: close\r\n"
        self.response = f"{head}{headers}\r\n{body}".encode()
        self.responds = trio.Event()
        self.requests = 0
        self.url = ""

    async def serve(self, stream):
        with suppress(trio.BrokenResourceError):
            await stream.receive_some()
            self.requests += 1
            await self.responds.wait()
            await stream.send_all(self.response)
            await stream.send_eof()
            async for _ in stream:
                pass


@asynccontextmanager
async def serving(handler):
    await ready()
    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, handler, 0, host="127.0.0.1"))
        with trio.fail_after(60):
            yield f"http://127.0.0.1:{listener.socket.getsockname()[1]}/"
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def provider(status=200, body="{}", headers="", hangs=False):
    made = Provider(status, body, headers)
    if not hangs:
        made.responds.set()
    async with serving(made.serve) as made.url:
        yield made


@contextmanager
def attempt_of(seconds=60.0):
    attempt = Attempt("key", 1, seconds)
    token = ATTEMPT.set(attempt)
    with attempt.scope:
        yield attempt
    ATTEMPT.reset(token)
