"""WebSockets under an ASGI server enforce the access rules of `on ws`, and report gaps."""

from pathlib import Path
from typing import Any

import anyio
import pytest

from somac.manifest import AuthSection, Manifest
from somart.asgi import AsgiApp
from somart.core.http.auth.api_keys import add_to_file, new_key
from tests.runtime.auth.served_programs import Served

HALL = """
cell Hall {
    on ws(text: String, req: Request) [role(guest)] { [text, req.user, req.ip] }
}
"""


def test_only_authenticated_clients_can_send(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_DATA", str(tmp_path / "data"))
    keys = tmp_path / "keys"
    shown, key = new_key("ann", ("guest",))
    add_to_file(keys, key)
    asgi = AsgiApp(Served(HALL, Manifest(auth=AuthSection(keys=f"file:{keys}"))).spec)

    async def talk(*headers: tuple[bytes, bytes]) -> list[dict[str, Any]]:
        """Return the ASGI messages for a client that sends two messages and loses access after the
        first.
        """
        told: list[dict[str, Any]] = []
        said = iter(("hello", "still there?"))

        async def receive() -> dict[str, Any]:
            if not told:
                return {"type": "websocket.connect"}
            if len(told) == 2:
                keys.write_text("")
            text = next(said, None)
            kind = "websocket.disconnect" if text is None else "websocket.receive"
            return {"type": kind, "text": text}

        async def send(message: dict[str, Any]) -> None:
            told.append(message)

        scope = {
            "type": "websocket",
            "path": "/",
            "client": ("192.0.2.7", 1),
            "headers": [(b"host", b"shop.example"), *headers],
        }
        await asgi(scope, receive, send)  # type: ignore[arg-type]
        return told

    async def both() -> None:
        async with asgi.lifespan():
            assert await talk() == [{"type": "websocket.close", "code": 1008}]
            accepted, answer, closed = await talk((b"x-api-key", shown.encode()))
            assert accepted["type"] == "websocket.accept"
            assert answer["text"] == '["hello", "ann", "192.0.2.7"]'
            assert closed == {"type": "websocket.close", "code": 1008}

    anyio.run(both)


@pytest.mark.parametrize(("annotation", "is_told"), [("[events(placed)]", True), ("", False)])
def test_a_client_that_receives_events_is_told_of_a_gap(annotation, is_told, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_DATA", str(tmp_path))
    source = f"cell A {{ on ws(text: String) {annotation} {{ emit placed(text) }} }}"
    asgi, sent = AsgiApp(Served(source).spec), []

    async def receive():
        if sent:
            asgi.app.portal.call_soon(asgi._site.app.events.report_gap)
            asgi.app.portal.call_soon(asgi._site.app.events.end_subscriptions)
            await anyio.sleep_forever()
        return {"type": "websocket.connect"}

    async def send(message):
        sent.append(message)

    async def connect():
        async with asgi.lifespan():
            await asgi({"type": "websocket", "path": "/", "headers": []}, receive, send)

    anyio.run(connect)
    assert [one["text"] for one in sent[1:-1]] == (['{"event":"gap","data":{}}'] if is_told else [])
