"""A scripted model and an MCP tool server, for trying the agent: `python mock.py --port N`."""

import argparse
import json
import re
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Json = dict[str, Any]

SCRIPT = [
    ("Let me look up that order.", "find_order"),
    ("The order arrived damaged, so I will refund it.", "refund"),
]
"""What the model says at each turn, and the tool that it then calls."""
RESULTS = {"find_order": "Order {order}: one teapot, 24 €, damaged.", "refund": "Refunded 24 €."}


class Mock(BaseHTTPRequestHandler):
    """Serves `/v1/chat/completions` and `/mcp`."""

    def do_POST(self) -> None:
        """Respond with an event stream."""
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        events = self.call_tool(request) if self.path == "/mcp" else self.complete(request)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        with suppress(ConnectionError):  # the run was stopped
            for data in events:
                self.wfile.write(f"data: {data}\n\n".encode())

    def call_tool(self, request: Json) -> Iterable[str]:
        """Return the result of a `tools/call`."""
        text = RESULTS[request["params"]["name"]].format(**request["params"]["arguments"])
        result = {"content": [{"type": "text", "text": text}]}
        return [json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result})]

    def complete(self, request: Json) -> Iterator[str]:
        """Yield the chunks of the model's next turn."""
        messages = request["messages"]
        turn = sum(message["role"] == "assistant" for message in messages)
        last = (f"This is the outcome: {messages[-1]['content']}", None)
        text, tool = SCRIPT[turn] if turn < len(SCRIPT) and "tools" in request else last
        for word in re.findall(r"\S+\s*", text):
            yield _chunk({"content": word})
            self.pause(word)
        if tool is not None:
            opening = {"index": 0, "id": f"call_{turn}", "function": {"name": tool}}
            yield _chunk({"tool_calls": [opening]})
            for part in ('{"order"', ': "A17"}'):
                yield _chunk({"tool_calls": [{"index": 0, "function": {"arguments": part}}]})
        yield _chunk({}, "stop" if tool is None else "tool_calls")
        yield json.dumps({"choices": [], "usage": {"total_tokens": len(text.split())}})
        yield "[DONE]"

    def pause(self, word: str) -> None:
        """Wait after a word, as a model would."""
        time.sleep(0.1)


def _chunk(delta: Json, finish_reason: str | None = None) -> str:
    return json.dumps({"choices": [{"index": 0, "delta": delta, "finish_reason": finish_reason}]})


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, required=True)
    ThreadingHTTPServer(("127.0.0.1", parser.parse_args().port), Mock).serve_forever()
