"""Shows that an embedded node levels off: `steady_load.py [CALLS] [plain|scale …]`.

Clients change a fixed set of rows, with transitions, jobs, events and queries. The second half of
the run may add only a little to the highest memory and disk use of the first.
"""

import http.client
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from tests.soak.deploy_campaign import request
from tests.support.commands import SOMA
from tests.support.ports import free_port
from tests.support.waiting import wait_until

CLIENTS, ROWS, SAMPLES, SLACK_MIB = 16, 48, 20, 3
SOURCE = """cell type Ticket { owner: Int, edits: Int, text: String }
cell Desk {
    memory { tickets: Map<Int, Ticket> [persistent]  notices: Map<Int, Int> [persistent] }
    SCALE
    state ticket { initial: new  new -> open -> waiting -> open }
    after 1d in waiting { transition(_id, "open") }
    on edit(id: Int) -> List<Ticket> [POST "/tickets/{id}", public] {
        tickets.set(id, { owner: id % 5, edits: (tickets[id]?.edits ?? 0) + 1, text: uuid() })
        if get_status(id) == "open" { transition(id, "waiting") } else { transition(id, "open") }
        later _notify(id)
        publish("edited", id)
        tickets.values |> filter(t => t.owner == id % 5) |> sort_by("edits") |> take(3)
    }
    on backlog() -> Int [GET "/backlog", scan] {
        (tickets.values |> sum_by("edits")) - sum(notices.values)
    }
    on _notify(id: Int) { notices.set(id, (notices[id] ?? 0) + 1) }
}"""
SCALES = {"plain": "", "scale": "scale { replicas: 3, consistency: strong }"}


def call_repeatedly(port, client, calls):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        for number in range(calls):
            connection.request("POST", f"/tickets/{(client + CLIENTS * number) % ROWS}")
            response = connection.getresponse()
            assert (response.status, bool(body := response.read())) == (200, True), body


def sample(process, data):
    """Return the resident memory and the size of the data, in MiB."""
    status = Path(f"/proc/{process.pid}/status").read_text()
    disk = sum(file.stat().st_size for file in data.rglob("*"))
    return int(status.split("VmRSS:")[1].split()[0]) / 2**10, disk / 2**20


def measure(folder, scale, calls):
    (folder / "soma.toml").write_text('[package]\nname = "desk"\n')
    (folder / "app.cell").write_text(SOURCE.replace("SCALE", scale))
    port, each = free_port(), calls // SAMPLES // CLIENTS
    command = [*SOMA, "serve", "app.cell", f"--port={port}", "--quiet", "--log-file=log"]
    with subprocess.Popen(command, cwd=folder) as node, ThreadPoolExecutor(CLIENTS) as threads:
        try:
            wait_until(lambda: request(port, "/__soma/ready")[0] == 200, "the node is ready")
            for _ in range(SAMPLES):
                list(
                    threads.map(lambda client: call_repeatedly(port, client, each), range(CLIENTS))
                )
                wait_until(
                    lambda: request(port, "/backlog") == (200, 0),
                    "the jobs have run",
                )
                yield sample(node, folder / ".soma_data")
        finally:
            node.kill()


def main(calls=200_000, *names):
    grown = []
    for name in names or SCALES:
        with tempfile.TemporaryDirectory() as folder:
            samples = list(measure(Path(folder), SCALES[name], int(calls)))
        for resource, sizes in zip(("memory", "disk"), zip(*samples, strict=True), strict=True):
            print(f"{name}, {resource} in MiB:", *(f"{size:.1f}" for size in sizes), flush=True)
            if max(sizes) > max(sizes[: SAMPLES // 2]) + SLACK_MIB:
                grown.append(f"{name} {resource}")
    assert not grown, f"still growing: {grown}"


if __name__ == "__main__":
    main(*sys.argv[1:])
