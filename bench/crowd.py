"""Dashboard latency on a node with many entities and long histories.

`python bench/crowd.py [ENTITIES] [TRANSITIONS]` fills a data directory and serves it. Each route is
requested as soon as the node is ready and then repeatedly; the slowest response is reported.
"""

import json
import sys
import tempfile
import time
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from figures import Figure, print_table
from serving import started

from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somart import App, StandaloneEngine
from somart.core.base.dashboard_token import TOKEN_HEADER, dashboard_token

LOOKS = 8
AT_ONCE = 1_000
PROGRAM = """
cell Lamps {
    memory { lamps: Map<String, Map<String, String>> [persistent] }
    state lamp { initial: dark  dark -> lit  lit -> dark }
    on buy(first: Int, end: Int) { for id in range(first, end) { lamps.set(id, { at: "h" }) } }
    on turn(first: Int, end: Int, to: String) { for id in range(first, end) { transition(id, to) } }
}
"""


def fill(folder: Path, entities: int, transitions: int) -> None:
    """Create entities whose transitions are two hours old, so that all of them are overdue."""
    (folder / "lamps.cell").write_text(PROGRAM)
    unit = read_runnable(str(folder / "lamps.cell"))
    assert unit is not None
    engine = StandaloneEngine(folder / "data", clock=lambda: int(time.time() * 1000) - 7_200_000)
    parts = [[first, min(first + AT_ONCE, entities)] for first in range(0, entities, AT_ONCE)]
    with App(compile_in_memory(unit), engine) as app:
        for part in parts:
            app.call("Lamps", "buy", part)
            for turn in range(transitions // entities):
                app.call("Lamps", "turn", [*part, "dark" if turn % 2 else "lit"])


def ask(port: int, page: str) -> tuple[float, bytes]:
    """Return the latency in milliseconds and the response body."""
    url = f"http://127.0.0.1:{port}/__soma/{page}"
    request = Request(url, headers={TOKEN_HEADER: dashboard_token()})
    begin = time.perf_counter()
    with urlopen(request, timeout=60) as answer:
        body = answer.read()
    return (time.perf_counter() - begin) * 1000, body


def wait_until_ready(port: int) -> None:
    while True:
        try:
            ask(port, "ready")
        except HTTPError:
            time.sleep(0.1)
        else:
            return


def main(entities: int = 100_000, transitions: int = 1_000_000) -> None:
    pages = {"the page": "", "one entity": f"entity/{entities // 2}", "the metrics": "metrics"}
    slowest = dict.fromkeys(pages, 0.0)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        fill(folder, entities, transitions)
        serve = [sys.executable, "-m", "somac", "serve", str(folder / "lamps.cell"), "-p", "PORT"]
        with started("lamps", [*serve, "--quiet", "--data", str(folder / "data")]) as server:
            wait_until_ready(server.port)
            for _ in range(LOOKS):
                for what, page in pages.items():
                    slowest[what] = max(slowest[what], ask(server.port, page)[0])
                time.sleep(0.6)  # the state is cached for half a second
            [life] = json.loads(ask(server.port, "state")[1])["lifecycles"]
            assert life["total"] == entities, life
    print_table([Figure(what, ms, unit="ms") for what, ms in slowest.items()])


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
