"""Restate's Python SDK: `restate_steps.py PORT` serves the handler `Steps/step`.

Like `steps.cell`, it also serves `GET /done` and `GET /waited`.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from typing import Any

import restate
from hypercorn.asyncio import serve
from hypercorn.config import Config

steps = restate.Service("Steps")
waits: list[int] = []


@steps.handler()
async def step(_: restate.Context, given: dict[str, int]) -> None:
    """Record the delay between enqueuing and starting."""
    waits.append(int(time.time() * 1000) - given["at"])


service: Any = restate.app([steps])


async def app(scope: Any, receive: Any, send: Any) -> None:
    """Serve the Restate service and the recorded results."""
    shown = {"/done": {"result": len(waits)}, "/waited": waits}
    if scope["type"] != "http" or scope["path"] not in shown:
        await service(scope, receive, send)
        return
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": json.dumps(shown[scope["path"]]).encode()})


if __name__ == "__main__":
    config = Config()
    config.bind = [f"127.0.0.1:{sys.argv[1]}"]
    asyncio.run(serve(app, config))
