"""Causes six incidents in built help desks, each watched by Prometheus and by Sentry's SDK.

Each must fire a generated alert, be named on the dashboard, and clear; a healthy help desk must
fire none. It needs root and `prometheus`, and takes about ten minutes, because the alerts wait.
Everything runs in network namespaces of its own, and Prometheus in another one than the nodes.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.backends.cluster.machines import Network, full, small_disk
from tests.support.commands import run_soma
from tests.support.paths import ROOT
from tests.support.postgres import PostgresServer
from tests.support.sentry_receiver import TRACKING, SentryReceiver
from tests.support.waiting import wait_until

HERE = Path(__file__).resolve().parent
ENVIRONMENT = {
    "SECRET_KEY": "only-for-this-drill-0123456789-0123456789",
    "FIRST_SUPERUSER": "root@example.com",
    "FIRST_SUPERUSER_PASSWORD": "only-for-this-drill",
    "PROVIDER_KEY": "only-for-this-drill-too",
}
WAIT_SECONDS = 480
BEGAN = time.monotonic()


wait_patiently = partial(wait_until, seconds=WAIT_SECONDS, pause=1)
NO_BACKUPS = 'alertname!="SomaBackupOverdue"'  # the drill schedules none


def fetch(url, body=None, token=""):
    """Return the status and the JSON of a response, or 0 and None without one."""
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        with urllib.request.urlopen(
            urllib.request.Request(url, data, headers), timeout=60
        ) as reply:
            return reply.status, json.loads(reply.read() or "null")
    except urllib.error.HTTPError as error:
        with error:
            return error.code, None
    except OSError:
        return 0, None


class Provider(ThreadingHTTPServer):
    """A payment provider that responds with `status`, but only while `responds` is set."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _ProviderRequest)
        self.status, self.responds = 200, threading.Event()
        self.paths = []
        self.responds.set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """Ignore the clients that have given up."""


class _ProviderRequest(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.paths.append(self.path)
        self.server.responds.wait()
        self.send_response(self.server.status)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_):
        pass


def build(folder):
    """Build the help desk with the drill's cell, write its alerts, and return an operator's key."""
    shutil.copytree(ROOT / "examples" / "helpdesk", folder)
    shutil.copy(HERE / "on_call_drill.cell", folder / "lib" / "drill.cell")
    (folder / "tracking.py").write_text(TRACKING)
    edits = [
        ("main.cell", "use lib::tests", "use lib::drill"),
        ("main.cell", "on init() {", "on init() { Drill.start_tracking(SENTRY_DSN)\n"),
        ("lib/drill.cell", "setting SENTRY", "use lib::billing\nsetting SENTRY"),
        ("soma.toml", "[auth]\n", f'[auth]\nkeys = "file:{folder / "api.keys"}"\n'),
    ]
    for name, old, new in edits:
        (folder / name).write_text((folder / name).read_text().replace(old, new))
    key = (
        run_soma("auth", "new", "on-call", "--role", "operator", "--keys", "api.keys", cwd=folder)
        .check()
        .out
    )
    run_soma("build", "-o", "dist", cwd=folder, timeout=None).check()
    run_soma("deploy", "docker", "--extras", cwd=folder).check()
    return key.strip()


class Desk:
    """A help desk for one incident, which is a job of its own for Prometheus."""

    def __init__(self, drill, name, port):
        self.drill, self.name, self.port = drill, name, port
        self.stack = drill.stack
        self.provider, self.sentry = Provider(), SentryReceiver()
        self.data = drill.folder / name
        self.url = f"http://127.0.0.1:{port}"

    def start(self, *options, port=None, **settings):
        port = port or self.port
        settings |= {
            "PROVIDER_URL": f"http://127.0.0.1:{self.provider.server_port}",
            "SENTRY_DSN": self.sentry.dsn,
        }
        metrics = ["--metrics-host", self.drill.address, "--metrics-port", str(port + 1000)]
        log = ["--log-file", self.drill.folder / f"{self.name}-{port}.log"]
        command = [sys.executable, "-m", "helpdesk", "-p", str(port), "--data", self.data]
        self.drill.run([*command, *metrics, *log, *options], ENVIRONMENT | settings)
        wait_patiently(
            lambda: fetch(f"http://127.0.0.1:{port}/__soma/ready")[0] == 200, "it is ready"
        )

    def post(self, path, body=b"", token=""):
        return fetch(self.url + path, body, token)

    def order_seats(self):
        form = b"username=root@example.com&password=only-for-this-drill"
        token = self.post("/api/v1/login/access-token", form)[1]["access_token"]
        org = self.post("/api/v1/orgs", {"name": "Acme"}, token)[1]["id"]
        assert self.post(f"/api/v1/orgs/{org}/upgrades", {"seats": 2}, token)[0] == 202

    def state(self):
        status, state = fetch(f"{self.url}/__soma/state", token=self.drill.key)
        assert status == 200, status
        return state

    def problems(self, text):
        """Return the verdict and the items of the dashboard that have this text."""
        state = self.state()
        items = [state["verdict"], *state["attention"]]
        return [item for item in items if item["level"] != "ok" and text in json.dumps(item)]

    def expect(self, alert, text):
        wait_patiently(lambda: alert in self.drill.alerts(self.name), f"{self.name} fires {alert}")
        item = wait_patiently(
            lambda: self.problems(text), f"the dashboard of {self.name} names {text}"
        )[0]
        verdict = self.state()["verdict"]["word"]
        assert verdict != "Healthy"
        self.say(f"{alert} fires; {verdict}: {item.get('message') or item.get('text')}")

    def expect_report(self, text):
        event = wait_patiently(
            lambda: self.sentry.about(text), f"Sentry has {text} of {self.name}"
        )[0]
        self.say(f"Sentry: {event['logentry']['formatted']}")

    def expect_recovery(self, text):
        wait_patiently(
            lambda: not self.problems(text), f"the dashboard of {self.name} drops {text}"
        )
        wait_patiently(lambda: not self.drill.alerts(self.name), f"the alerts of {self.name} clear")
        self.say("all alerts have cleared")

    def say(self, text):
        print(f"{time.monotonic() - BEGAN:4.0f} s  {self.name}: {text}"[:200], flush=True)


def stalled_queue(desk):
    database = ["--database", desk.stack.enter_context(PostgresServer()).create_database()]
    desk.start(*database, "--role", "web")
    desk.order_seats()
    desk.expect("SomaJobsOverdue", "upgrade.charging")
    desk.start(*database, "--role", "jobs", port=desk.port + 5)
    desk.expect_recovery("overdue")


def hanging_provider(desk):
    desk.start()
    desk.provider.responds.clear()
    desk.order_seats()
    threading.Thread(target=desk.post, args=("/drill/quote",)).start()
    wait_patiently(lambda: "/quote" in desk.provider.paths, "the quote waits for the provider")
    threading.Thread(target=desk.post, args=("/drill/values", None)).start()
    desk.expect("SomaCellBlocked", "Drill.quote blocks")
    desk.expect("SomaJobsKeepFailing", "upgrade.charging")
    desk.expect_report("upgrade.charging")
    desk.provider.responds.set()
    desk.expect_recovery("upgrade.charging")


def failing_timer(desk):
    desk.start(REPORT_DIVISOR="0")
    desk.expect("SomaTimerFails", "every 10000ms")
    desk.expect_report("division by zero")
    desk.post("/drill/repair")
    desk.expect_recovery("every 10000ms")


def lost_database(desk):
    server = desk.stack.enter_context(PostgresServer())
    desk.start("--database", server.create_database())
    server.stop()
    desk.expect("SomaNodeNotReady", "database")
    desk.expect_report("database")
    server.start()
    desk.expect_recovery("not serving")


def full_disk(desk):
    desk.stack.enter_context(small_disk(desk.data, 16))
    desk.start()
    with full(desk.data):
        wait_patiently(
            lambda: desk.post("/drill/notes", {"text": "x" * 50_000})[0] != 200, "a write fails"
        )
        desk.expect("SomaDiskFull", "the disk is full")
        desk.expect_report("disk")
    desk.expect_recovery("the disk is full")


def parked_run(desk):
    desk.start()
    desk.provider.status = 500
    desk.post("/drill/exports")
    desk.expect("SomaRunsParked", "export-1")
    desk.expect_report("export.cleaning")
    desk.provider.status = 200
    action = {"do": "retry run", "cell": "Drill", "workflow": "export", "run": "export-1"}
    assert desk.post("/__soma/act", action, desk.drill.key)[0] == 200
    desk.expect_recovery("export-1")


INCIDENTS = [stalled_queue, hanging_provider, failing_timer, lost_database, full_disk, parked_run]


class Drill:
    def __init__(self, folder, stack):
        self.folder, self.stack = folder, stack
        self.key = build(folder / "helpdesk")
        network = Network()
        stack.callback(network.remove)
        self._space, self._prometheus = network.machine()
        self.address = f"{self._prometheus.rpartition('.')[0]}.254"

    def run(self, command, environment=None):
        folder, environment = self.folder / "helpdesk" / "dist", os.environ | (environment or {})
        process = self.stack.enter_context(subprocess.Popen(command, cwd=folder, env=environment))
        self.stack.callback(process.kill)

    def watch(self, desks):
        targets = {desk.name: [f"{self.address}:{desk.port + 1000}"] for desk in desks}
        configuration = {
            "global": {"scrape_interval": "5s", "evaluation_interval": "5s"},
            "rule_files": [str(self.folder / "helpdesk" / "prometheus-rules.yaml")],
            "scrape_configs": [
                {"job_name": name, "static_configs": [{"targets": addresses}]}
                for name, addresses in targets.items()
            ],
        }
        (self.folder / "prometheus.yml").write_text(json.dumps(configuration))
        options = [
            f"--config.file={self.folder / 'prometheus.yml'}",
            f"--storage.tsdb.path={self.folder / 'series'}",
            f"--web.listen-address={self._prometheus}:9090",
            "--log.level=warn",
        ]
        self.run(["ip", "netns", "exec", self._space, "prometheus", *options])
        wait_patiently(
            lambda: fetch(f"http://{self._prometheus}:9090/api/v1/rules")[0] == 200, "it runs"
        )

    def query(self, expression):
        form = urllib.parse.urlencode({"query": expression}).encode()
        return fetch(f"http://{self._prometheus}:9090/api/v1/query", form)[1]["data"]["result"]

    def alerts(self, job):
        firing = self.query(f'ALERTS{{job="{job}",alertstate="firing",{NO_BACKUPS}}}')
        return {series["metric"]["alertname"] for series in firing}


def main():
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        drill = Drill(Path(folder), stack)
        names = ["healthy", *(incident.__name__ for incident in INCIDENTS)]
        healthy, *desks = (Desk(drill, name, 8000 + 10 * at) for at, name in enumerate(names))
        healthy.start()  # before the first scrape, which would otherwise find it down
        drill.watch([healthy, *desks])
        healthy.order_seats()
        assert all(healthy.post("/drill/reminders")[0] == 200 for _ in range(50))
        with ThreadPoolExecutor(len(desks)) as pool:
            runs = [pool.submit(*pair) for pair in zip(INCIDENTS, desks, strict=True)]
        for desk, run in zip(desks, runs, strict=True):
            if run.exception() is not None:
                desk.say(f"FAILED: {run.exception()!r}")
        assert drill.query('soma_ready{job="healthy"} == 1')
        false_alerts = drill.query(f'max_over_time(ALERTS{{job="healthy",{NO_BACKUPS}}}[1h])')
        assert not false_alerts, false_alerts
        assert (healthy.state()["verdict"]["word"], healthy.sentry.events) == ("Healthy", [])
        healthy.say("no alert was pending or fired, and Sentry has no event")
        return int(any(run.exception() for run in runs))


if __name__ == "__main__":
    if sys.argv[1:] != ["--inside"]:
        os.execvp("unshare", ["unshare", "--net", sys.executable, "-m", __spec__.name, "--inside"])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    sys.exit(main())
