"""Everyday and bulk work at two sizes, beside FastAPI with SQL and Django's ORM. Requires Linux.

Times are CPU milliseconds of a server and its database. Exit status: 1 if a result differs.
"""

import argparse
import datetime
import http.client
import json
import statistics
import sys
import time
from contextlib import closing
from pathlib import Path
from random import Random

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from request_costs import Meter, cpu_seconds, print_row, running_rig  # noqa: E402

SYSTEMS = {
    "sql": "FastAPI with SQL",
    "django": "Django",
    "embedded": "Soma, embedded",
    "postgres": "Soma on PostgreSQL",
}
FILTERS = {
    "no filter": "",
    "one filter": "&status=paid",
    "two filters": "&status=paid&region=r3",
    "three filters": "&status=open&region=r3&since=2027-06-01",
}
STATUSES = {"paid": 50, "sent": 35, "open": 13, "refunded": 2}
"""The percentage of the orders that have each status."""
FORM_START = b'--b\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\n'
JOB_SECONDS = 600


def drafts(first, count):
    """Return orders that depend only on their numbers."""
    rng = Random(first)
    return [
        {
            "customer": rng.randrange(5000),
            "status": rng.choices(list(STATUSES), list(STATUSES.values()))[0],
            "region": f"r{rng.randrange(10)}",
            "total": f"{number * 7919 % 1000003 / 100:.2f}",
            "day": str(datetime.date(2026, 1, 1) + datetime.timedelta(rng.randrange(730))),
            "note": "a note of about forty characters, or so",
        }
        for number in range(first, first + count)
    ]


class Workload:
    """Runs the work on one node. `figures` has each time and result, by name and size."""

    def __init__(self, rig, node):
        self._rig, self._node, self._meter = rig, node, Meter(rig, node)
        self._stored = 0
        self.figures = {}

    def _send(self, method, path, body=None, media_type="application/json"):
        link = http.client.HTTPConnection("127.0.0.1", self._node.server.port, timeout=600)
        with closing(link):
            link.request(method, path, body, {"Content-Type": media_type} if body else {})
            response = link.getresponse()
            content = response.read()
        if response.status != 200:
            raise OSError(f"{path}: {response.status} {content[:300]!r}")
        return content

    def _json(self, *request):
        value = json.loads(self._send(*request))
        return value.get("result", value) if isinstance(value, dict) else value

    def _cpu_seconds(self):
        pid = self._node.server.pid
        workers = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()  # gunicorn has one
        return self._meter.cpu_seconds() + sum(cpu_seconds(int(worker)) for worker in workers)

    def _time(self, name, size, work, *args, rounds=1):
        times = []
        for _ in range(rounds):
            before = self._cpu_seconds()
            result = work(*args)
            times.append((self._cpu_seconds() - before) * 1000)
        self.figures[name, size] = statistics.median(times), result

    def _insert(self, count):
        self._stored += count
        return self._json("POST", "/orders", json.dumps(drafts(self._stored, count)))

    def _fill(self, size):
        """Store further orders, and wait for the background work that they cause."""
        while self._stored < size:
            self._insert(min(2000, size - self._stored))
        self._meter.wait_until_idle()

    def _page(self, path):
        page = self._json("GET", path)
        if isinstance(page, list):
            return [order["id"] for order in page]
        return page["total"], [order["id"] for order in page["items"]]

    def _report(self):
        return sorted((x["status"], x["region"], x["count"]) for x in self._json("GET", "/report"))

    def _occurrences(self, path, text):
        return self._send("GET", path).count(text)

    def lists(self, rows):
        """Store the orders, and query them on the way and at the end."""
        for count in 100, 1000:
            self._time("Insert", count, self._insert, count, rounds=3)
        for size in rows // 10, rows:
            self._time("Inserts up to a size", size, self._fill, size)
            if self._node.url:
                self._rig.vacuum(self._node.url)
            self._time("Groups with sums", size, self._report, rounds=3)
            self._time("Count of a status", size, self._json, "GET", "/count?status=paid", rounds=5)
            for filters, query in FILTERS.items():
                for name, route in ("Page", "search"), ("Page and total", "paged"):
                    path = f"/{route}?sort=total{query}"
                    self._time(f"{name}, {filters}", size, self._page, path, rounds=5)

    def responses(self, rows):
        for n in rows // 200, rows // 20:
            self._time("JSON", n, self._occurrences, f"/orders?n={n}", b'"note"', rounds=3)
        for n in 100, 1000:
            self._time("HTML table", n, self._occurrences, f"/html?n={n}", b"<tr>", rounds=3)
        for n in rows // 20, rows // 2:
            self._time("CSV download", n, self._occurrences, f"/csv?n={n}", b"\n")

    def changes(self, rows):
        for n in rows // 200, rows // 20:
            self._time("Update", n, self._json, "POST", f"/annotate?n={n}&note=n{n}")
            self._time("Cascade", n, self._delete, self._json("POST", f"/projects?n={n}"))
        for n in 200, 2000:
            contacts = [{"email": f"{n}-{at}@example.org", "name": "Ann"} for at in range(n)]
            self._time("Upsert", n, self._json, "POST", "/contacts", json.dumps(contacts))

    def _delete(self, project):
        return self._json("DELETE", f"/projects/{project}") == project

    def files(self):
        keys = []

        def upload(form):
            keys.append(self._json("POST", "/files", form, "multipart/form-data; boundary=b"))

        for megabytes in 5, 50:
            form = FORM_START + Random(0).randbytes(megabytes * 10**6) + b"\r\n--b--\r\n"
            self._time("Upload, MB", megabytes, upload, form)
            self._time("Download, MB", megabytes, self._occurrences, f"/files/{keys[-1]}", b"\0")

    def jobs(self, rows):
        for n in rows // 200, rows // 20:
            self._time("Jobs", n, self._finish, "/jobs", "/done", n)
        for n in rows // 2000, rows // 200:
            self._time("Workflows", n, self._finish, "/flows", "/ended", n)

    def _finish(self, start, counter, count):
        goal, deadline = self._json("GET", counter) + count, time.monotonic() + JOB_SECONDS
        self._json("POST", f"{start}?n={count}")
        while self._json("GET", counter) < goal:
            if time.monotonic() > deadline:
                raise TimeoutError(f"{start} has not finished")
            time.sleep(0.5)  # each poll counts as work


def start(rig, system):
    if system in ("embedded", "postgres"):
        return rig.serve(HERE / "main.cell", rig.database("soma") if system == "postgres" else None)
    url = rig.load_sql(rig.database(f"peer_{system}"), (HERE / "schema.sql").read_text(), {})
    (files := rig.folder / f"files_{system}").mkdir()
    return rig.node([sys.executable, HERE / f"peer_{system}.py", url, files], url)


def measure(rig, system, rows):
    node = start(rig, system)
    workload = Workload(rig, node)
    workload.lists(rows)
    workload.responses(rows)
    workload.changes(rows)
    workload.files()
    workload.jobs(rows)
    node.server.stop()
    return workload.figures


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=200_000)
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS))
    parser.add_argument("--port", type=int, default=26500, help="the first port to try")
    options = parser.parse_args()
    with running_rig(options.port) as rig:
        first, *others = [measure(rig, system, options.rows) for system in options.systems]
    print_row("Work", "Size", *(SYSTEMS[system] for system in options.systems), header=True)
    names = [name for name, _ in first]
    for name, size in sorted(first, key=lambda work: names.index(work[0])):
        (base, expected), own = first[name, size], [figures[name, size] for figures in others]
        if any(result != expected for _, result in own):
            sys.exit(f"{name}, {size}: {own} instead of {expected}")
        times = (f"{ms:,.1f} ({ms / base:.1f}×)" for ms, _ in own)
        print_row(name, f"{size:,}", f"{base:,.1f}", *times)


if __name__ == "__main__":
    main()
