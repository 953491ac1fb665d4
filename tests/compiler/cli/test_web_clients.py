"""curl, requests and httpx against a node."""

import asyncio
import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
import requests

from tests.compiler.cli.web_program import wall
from tests.support.nodes import Server

pytestmark = pytest.mark.slow
NOTE = {"text": "größer als 007", "stars": 5}
TIMEOUT = 20


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with wall(tmp_path_factory.mktemp("wall")) as running:
        yield running


@pytest.fixture(scope="module")
def picture(tmp_path_factory: pytest.TempPathFactory) -> Path:
    file = tmp_path_factory.mktemp("pictures") / "tea.png"
    file.write_bytes(b"\x89PNG\r\n" + bytes(range(256)) * 4096)
    return file


SENT = {"title": "Tea & cake", "name": "tea.png", "type": "image/png", "bytes": 6 + 256 * 4096}


@pytest.mark.skipif(shutil.which("curl") is None, reason="no `curl` on this machine")
class TestCurl:
    """curl with the options commonly found in documentation."""

    def ask(self, server: Server, path: str, *options: str) -> str:
        command = ["curl", "-sS", "--max-time", str(TIMEOUT), *options, server.url + path]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    @pytest.mark.parametrize(
        "options",
        [
            ("--json", json.dumps(NOTE)),
            ("-d", json.dumps(NOTE)),
            ("-H", "Content-Type: application/json", "--data-binary", json.dumps(NOTE, indent=4)),
            ("-d", "text=gr%C3%B6%C3%9Fer+als+007&stars=5"),
            ("--data-urlencode", f"text={NOTE['text']}", "-d", "stars=5"),
            ("-F", f"text={NOTE['text']}", "-F", "stars=5"),
            ("-X", "PUT", "-d", json.dumps(NOTE)),
        ],
    )
    def test_record_encodings(self, server: Server, options: tuple[str, ...]) -> None:
        before = len(json.loads(self.ask(server, "/all")))
        assert json.loads(self.ask(server, "/note", *options)) == {"result": before + 1}
        assert json.loads(self.ask(server, "/all"))[-1] == NOTE["text"]

    def test_a_file_in_a_form_and_as_a_body(self, server: Server, picture: Path) -> None:
        form = ("-F", "title=Tea & cake", "-F", f"picture=@{picture}")
        assert json.loads(self.ask(server, "/send", *form)) == SENT
        text = picture.with_name("note.txt")
        text.write_text("tea\n" * 100_000)
        put = json.loads(self.ask(server, "/raw", "-T", str(text)))
        assert (put["method"], put["body"]) == ("PUT", text.read_text())

    def test_queries_that_curl_encodes(self, server: Server) -> None:
        tags = ("-G", "--data-urlencode", "tags=a b&c", "--data-urlencode", "tags=007")
        assert json.loads(self.ask(server, "/tagged", *tags)) == ["a b&c", "007"]

    def test_head_ranges_and_compression(self, server: Server) -> None:
        assert self.ask(server, "/static/long.wav", "-r", "0-3") == "RIFF"
        head = self.ask(server, "/static/long.wav", "-I").lower()
        assert "accept-ranges: bytes" in head
        assert "content-length: 9600044" in head
        page = self.ask(server, "/static/index.html", "--compressed")
        assert page.startswith("<!doctype html>")

    def test_errors_fail_with_the_fail_option(self, server: Server) -> None:
        command = ["curl", "-sS", "-f", "--json", '{"text": "x", "stars": "many"}']
        done = subprocess.run([*command, f"{server.url}/note"], capture_output=True, text=True)
        assert done.returncode == 22
        assert "422" in done.stderr


def test_requests(server: Server, picture: Path) -> None:
    with requests.Session() as client:
        assert client.post(f"{server.url}/note", json=NOTE, timeout=TIMEOUT).status_code == 200
        assert client.post(f"{server.url}/note", data=NOTE, timeout=TIMEOUT).status_code == 200
        with picture.open("rb") as opened:
            form = {"picture": (picture.name, opened, "image/png")}
            answer = client.post(
                f"{server.url}/send", {"title": "Tea & cake"}, files=form, timeout=TIMEOUT
            )
        assert answer.json() == SENT
        tags = client.get(f"{server.url}/tagged", params={"tags": ["a", "b"]}, timeout=TIMEOUT)
        assert tags.json() == ["a", "b"]
        assert client.get(f"{server.url}/mine", timeout=TIMEOUT).status_code == 401
        client.post(f"{server.url}/enter/ann", timeout=TIMEOUT)
        assert client.get(f"{server.url}/mine", timeout=TIMEOUT).json() == {"result": "ann"}
        client.post(f"{server.url}/leave", timeout=TIMEOUT)
        assert client.get(f"{server.url}/mine", timeout=TIMEOUT).status_code == 401


def test_requests_receives_events(server: Server) -> None:
    with requests.get(f"{server.url}/news", stream=True, timeout=TIMEOUT) as stream:
        stream.encoding = "utf-8"  # event streams are always UTF-8
        lines = stream.iter_lines(decode_unicode=True)
        assert next(line for line in lines if "connected" in line)
        requests.post(f"{server.url}/note", json=NOTE, timeout=TIMEOUT)
        heard = next(line for line in lines if line.startswith("data:") and "007" in line)
        assert heard == f"data: {NOTE['text']}"


def test_httpx(server: Server, picture: Path) -> None:
    with httpx.Client(base_url=server.url, timeout=TIMEOUT) as client:
        assert client.post("/note", json=NOTE).status_code == 200
        assert client.patch("/raw", content="half").json()["body"] == "half"
        form = {"picture": (picture.name, picture.read_bytes(), "image/png")}
        assert client.post("/send", data={"title": "Tea & cake"}, files=form).json() == SENT
        wrong = client.post("/note", json={**NOTE, "stars": "many"})
        assert (wrong.status_code, wrong.json()["fields"][0]["field"]) == (422, "note.stars")


def test_httpx_sends_concurrent_requests(server: Server) -> None:
    async def all_of_them() -> list[int]:
        async with httpx.AsyncClient(base_url=server.url, timeout=TIMEOUT) as client:
            answers = await asyncio.gather(*(client.post("/note", json=NOTE) for _ in range(100)))
            return sorted(answer.json()["result"] for answer in answers)

    numbers = asyncio.run(all_of_them())
    assert numbers == list(range(numbers[0], numbers[0] + 100))
