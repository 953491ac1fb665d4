"""Measures what a backfill costs other requests: `migration.py [ROWS]`.

One node serves durable writes to a slot of ROWS records before, during and after a migration that
adds a field to each. The report has the p99 and the node's memory in each phase. Ratios refer to
the lower of the p99s before and after; if those two differ much, the machine has drifted.
"""

import json
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import defaultdict
from pathlib import Path
from typing import Any

from serving import Server, started

from somart.core.base.dashboard_token import TOKEN_HEADER, dashboard_token

CLIENTS = 4
SAMPLE_SECONDS = 2
USUAL_SAMPLES = 5
BATCH = 10_000
USUAL = ("before", "after")

PROGRAM = """
cell type Old {{ v: Int, body: String }}
cell type Row {{ v: Int, body: String{field} }}
cell Rows {{
    face {{
        signal put(k: String, v: Int)
        signal fill(first: Int, last: Int)
    }}
    memory {{ rows: Map<String, Row> [persistent] }}
    on put(k: String, v: Int) {{ rows.set(k, {{ v, body: "one two three"{value} }}) }}
    on fill(first: Int, last: Int) {{ for n in range(first, last) {{ put("e{{n}}", n) }} }}
    {migration}
}}
"""
BEFORE = PROGRAM.format(field="", value="", migration="")
AFTER = PROGRAM.format(
    field=", words: Int",
    value=", words: 3",
    migration='migrate 1 { convert rows(r: Old) { { ...r, words: len(split(r.body, " ")) } } }',
)


def call(server: Server, path: str, method: str = "GET") -> Any:
    url = f"http://127.0.0.1:{server.port}{path}"
    request = urllib.request.Request(url, headers={TOKEN_HEADER: dashboard_token()}, method=method)
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def sample(server: Server) -> dict[str, float]:
    """Run the load for a moment. Return its statistics, and the node's memory in MiB."""
    load = [
        str(Path(__file__).with_name("load.py")),
        server.port,
        CLIENTS,
        SAMPLE_SECONDS,
        "spread",
    ]
    done = subprocess.run([sys.executable, *map(str, load)], capture_output=True, check=True)
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return {**json.loads(done.stdout), "mib": int(status.split("VmRSS:")[1].split()[0]) / 1024}


def wait_until_ready(server: Server) -> None:
    while server.process.poll() is None:
        try:
            call(server, "/__soma/ready")
            return
        except OSError:
            time.sleep(0.1)


def measure(folder: Path, rows: int) -> dict[str, list[dict[str, float]]]:
    program, samples = folder / "app.cell", defaultdict(list)
    command = [sys.executable, "-m", "somac", "serve", str(program), "-p", "PORT", "--quiet"]
    command += ["--data", str(folder / "data")]
    program.write_text(BEFORE)
    with started("before", command) as server:
        wait_until_ready(server)
        for first in range(0, rows, BATCH):
            call(server, f"/fill/{first}/{min(rows, first + BATCH)}", "POST")
        samples["before"] = [sample(server) for _ in range(USUAL_SAMPLES)]
    program.write_text(AFTER)
    with started("after", command) as server:
        wait_until_ready(server)
        samples["first sample"].append(sample(server))
        while running := call(server, "/__soma/state")["migrations"]:
            sys.stderr.write(f"\r{running[0]['text']:60}")
            samples[running[0]["phase"]].append(sample(server))
        sys.stderr.write("\n")
        samples["after"] = [sample(server) for _ in range(USUAL_SAMPLES)]
    return samples


def main() -> None:
    rows = int(sys.argv[1]) if len(sys.argv) > 1 else 1_000_000
    with tempfile.TemporaryDirectory() as folder:
        samples = measure(Path(folder), rows)
    usual = min(statistics.median(one["p99"] for one in samples[phase]) for phase in USUAL)
    lines = [
        f"{'phase':14}{'seconds':>8}{'req/s':>8}{'p99 ms':>8}{'ratio':>7}{'MiB':>6}{'errors':>7}"
    ]
    for phase, found in samples.items():
        seconds, p99 = sum(s["seconds"] for s in found), statistics.median(s["p99"] for s in found)
        lines.append(
            f"{phase:14}{seconds:8.0f}{sum(s['requests'] for s in found) / seconds:8.0f}{p99:8.2f}"
            f"{p99 / usual:7.1f}{max(s['mib'] for s in found):6.0f}"
            f"{sum(s['errors'] for s in found):7.0f}"
        )
    took = sum(s["seconds"] for phase in samples if phase not in USUAL for s in samples[phase])
    title = f"{rows:,} rows, {CLIENTS} clients, migrated under load in {took:.0f} seconds"
    sys.stdout.write("\n".join([title, *lines, ""]))


if __name__ == "__main__":
    main()
