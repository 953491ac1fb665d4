"""A program with a page, forms, files and streams, for tests with real HTTP clients."""

import wave
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.commands import SOMA
from tests.support.nodes import Server

WALL = """
cell type Note { text: String  stars: Int }
cell Wall [public] {
    memory { notes: List<String> [persistent] }
    on note(note: Note) { notes.append(note.text)  emit noted(note.text)  notes.len }
    on all() { notes.list }
    on tagged(tags: List<String>) { tags }
    on send(title: String, picture: Map) {
        { title: title, name: picture.name, type: picture.type, bytes: picture.bytes }
    }
    on raw(req: Request) { { method: req.method, body: req.body } }
    on enter(name: String) { sign_in(name)  "hello {name}" }
    on mine(req: Request) [user] { req.user }
    on leave() { sign_out() }
    on news() { sse("noted") }
    on ws(text: String) { { heard: text } }
}
"""
PAGE = """<!doctype html><title>Wall</title>
<form action="/send" method="post" enctype="multipart/form-data">
<input name="title"><input name="picture" type="file"><button>Send</button>
</form>
"""
SECONDS, RATE = 600, 8000


@contextmanager
def wall(folder: Path, *options: str) -> Iterator[Server]:
    """Run a node that serves the program, a page and a large media file."""
    (folder / "static").mkdir(exist_ok=True)
    (folder / "wall.cell").write_text(WALL)
    (folder / "static" / "index.html").write_text(PAGE)
    with wave.open(str(folder / "static" / "long.wav"), "wb") as recording:
        recording.setnchannels(1)
        recording.setsampwidth(2)
        recording.setframerate(RATE)
        recording.writeframes(bytes(2 * RATE * SECONDS))
    command = [*SOMA, "serve", "wall.cell", *options]
    server = Server(command, folder, folder / "data")
    try:
        yield server
    finally:
        server.stop()
