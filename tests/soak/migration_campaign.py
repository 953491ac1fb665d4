"""Changes Conduit under load: `migration_campaign.py [ROWS] [BACKEND …]`.

The backends are `single`, `raft` and `postgres`. Each change in `conduit_versions.py` is deployed
node by node, with a SIGKILL in the middle. Clients compare every response with what they have
written, and at the end every row. After a failure, the nodes' logs remain in a directory, and the
exit code is 1.

Each node compares indexed queries with scans after every step, every kill and a final restore.
"""

import itertools
import os
import random
import shutil
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any

from tests.soak.conduit_versions import versions
from tests.support import forked
from tests.support.clusters import PACKAGE, ClusterNode
from tests.support.commands import SOMA, run_soma
from tests.support.ports import free_port
from tests.support.postgres import PostgresServer
from tests.support.waiting import wait_until

BACKENDS = ("single", "raft", "postgres")
CLIENTS = 4
PATIENCE = 1800
ENVIRONMENT = {
    "CONDUIT_SECRET": "a secret that is long enough for HS256",
    "SOMA_COMPLETE_AFTER": "4",
}
MAX_PAUSE = 1.0
PAGE = 200
ANN = 10**9
"""The entity of the user who is erased."""
LOGIN = {"user": {"email": "ann@example.org", "password": "tea with milk"}}


def launch(*words: object) -> subprocess.Popen[str]:
    return forked.Popen(
        [*SOMA, *map(str, words)],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env=os.environ | ENVIRONMENT,
    )


def operate(*words: object) -> None:
    run_soma(*words, env=os.environ | ENVIRONMENT, timeout=PATIENCE).check()


def build_versions(folder: Path) -> dict[str, Path]:
    built = {}
    for number, (title, files) in enumerate(versions()):
        for name, text in files.items():
            path = folder / f"v{number}" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        built[title] = folder / f"v{number}" / "dist"
        main = folder / f"v{number}" / "main.cell"
        operate("build", main, "-o", built[title], "--runtime", "shared", "--package", PACKAGE)
    return built


class Client(threading.Thread):
    """Uses the users whose number is `index` modulo CLIENTS, and their articles."""

    def __init__(self, index: int, nodes: Sequence[ClusterNode], people: int) -> None:
        super().__init__(daemon=True)
        self.index, self.nodes, self.people = index, nodes, people
        self.rng = random.Random(index)
        self.written: dict[tuple[str, int], Any] = {}
        self.touched: list[int] = []
        self.notices: set[str] = set()
        self.responses = self.retries = 0
        self.wrong = ""
        self.stopping = threading.Event()

    def request(self, method: str, path: str, body: Any = None, token: str = "") -> Any:
        """Return the body of the response, after retries if a node is down or says to retry."""
        headers = {} if method == "GET" else {"Idempotency_Key": uuid.uuid4().hex}
        headers |= {"Authorization": f"Token {token}"} if token else {}
        for attempt in itertools.count():
            node = self.rng.choice(self.nodes)
            try:
                answer = node.request(method, path, body, **headers)
                if answer.status not in (409, 503, 504):
                    is_purged = answer.status == 410 and attempt > 0  # an earlier attempt has run
                    assert answer.status < 300 or is_purged, f"{node.name}: {path}: {answer}"
                    self.responses += 1
                    found = answer.body
                    return found.get("result", found) if isinstance(found, dict) else found
            except OSError:
                pass
            self.retries += 1
            self.stopping.wait(0.05)

    def run(self) -> None:
        try:
            pause = 0.0
            while not self.stopping.wait(pause):
                began = time.monotonic()
                article = self.rng.randrange(self.index, 4 * self.people, CLIENTS)
                if self.touched and self.rng.random() < 0.4:
                    article = self.rng.choice(self.touched)
                self.write(article, self.check(article))
                self.touched.append(article)
                pause = min(time.monotonic() - began, MAX_PAUSE)  # all share a few processors
        except Exception as error:
            self.wrong = repr(error)

    def check(self, n: int) -> str:
        """Compare an article's data with what was written. Return its author's token."""
        secrets = self.request("GET", f"/credentials/u{n % self.people}")
        facts = {
            **self.request("GET", f"/api/articles/t-{n + 1}", token=secrets["token"]),
            **self.request("GET", f"/api/articles/t-{n + 1}/comments"),
            "hash": secrets["hash"],
            "flag": self.request("GET", f"/flags/{n}"),
        }
        self.compare(n, facts)
        return secrets["token"]

    def compare(self, n: int, facts: dict[str, Any]) -> None:
        who, known, article = n % self.people, self.written.get, facts["article"]
        body, liked = known(("body", n), f"body {n}"), known(("liked", n), n < 3 * self.people)
        times = {one["body"]: datetime.fromisoformat(one["createdAt"]) for one in facts["comments"]}
        pairs = [
            (facts["hash"], f"h{who}"),
            ((article["body"], article["words"]), (body, len(body.split(" ")))),
            (article["lang"], "en"),
            ((article["favorited"], article["favoritesCount"]), (liked, int(liked))),
            (article["author"]["username"], f"u{who}"),
            (article["author"]["bio"], known(("bio", who), f"b{who}")),
            (sorted(one["body"] for one in facts["comments"]), sorted(self.comments(n))),
            (round(times[f"c{n}"].timestamp() * 1000) if f"c{n}" in times else n, n),
            (facts["flag"], known(("flag", n), False)),
        ]
        assert all(found == wanted for found, wanted in pairs), f"article {n}: {pairs}"

    def comments(self, n: int) -> list[str]:
        return self.written.get(("comments", n), [f"c{n}"] if n < 2 * self.people else [])

    def write(self, n: int, token: str) -> None:
        path, text = f"/api/articles/t-{n + 1}", f"{'w ' * self.rng.randrange(9)}{self.responses}"
        kind = self.rng.choice(["body", "bio", "liked", "comments", "flag", "notice"])
        chosen = self.rng.random() < 0.5
        if kind == "body":
            self.request("PUT", path, {"article": {"body": text}}, token)
            self.written[kind, n] = text
        elif kind == "bio":
            self.request("PUT", "/api/user", {"user": {"bio": text}}, token)
            self.written[kind, n % self.people] = text
        elif kind == "liked":
            self.request("POST" if chosen else "DELETE", f"{path}/favorite", None, token)
            self.written[kind, n] = chosen
        elif kind == "comments":
            self.request("POST", f"{path}/comments", {"comment": {"body": text}}, token)
            self.written[kind, n] = [*self.comments(n), text]
        elif kind == "flag":
            self.request("POST", f"/flags/{n}", {"wanted": chosen})
            self.written[kind, n] = chosen
        else:
            user = -self.responses
            self.request("POST", "/notices", {"article": n, "user": user})
            self.notices.add(f"article {n} to user {user}")


class Campaign:
    """The nodes of one backend, and their clients."""

    def __init__(
        self, folder: Path, count: int, people: int, server: PostgresServer | None, url: str
    ) -> None:
        environment = ENVIRONMENT | ({"SOMA_DATABASE_URL": url} if url else {})
        self.folder, self.people, self.server, self.url = folder, people, server, url
        self.nodes = [
            ClusterNode(folder, folder / f"n{n}", f"n{n}", free_port(), environment=environment)
            for n in range(count)
        ]
        self.clients = [Client(index, self.nodes, people) for index in range(CLIENTS)]
        self.operator = Client(CLIENTS, self.nodes, people)

    def wait(self, condition: Any, what: str) -> None:
        def holds() -> Any:
            assert not (wrong := [one.wrong for one in self.clients if one.wrong]), wrong
            return condition()

        wait_until(holds, what, PATIENCE)

    def start(self, node: ClusterNode, package: Path) -> None:
        node.package = package
        others = (
            [] if self.url else [other for other in self.nodes if other.process and other != node]
        )
        node.start(*itertools.chain.from_iterable(("--join", other.bus) for other in others))
        self.wait(node.is_ready, f"{node.name} is ready")

    def serve_a_little(self) -> None:
        goals = [(one, one.responses + 10) for one in self.clients]
        self.wait(lambda: all(one.responses >= goal for one, goal in goals), "all are served")

    def pages(self) -> list[tuple[int, int]]:
        articles = 4 * self.people
        return [(first, min(first + PAGE, articles)) for first in range(0, articles, PAGE)]

    def begin(self, package: Path) -> None:
        for node in self.nodes:
            self.start(node, package)
        if self.nodes[1:] and not self.url:
            self.wait(lambda: len(self.nodes[0].status()["consensus"]["voters"]) == 3, "all vote")
        loader = Client(0, [replace(self.nodes[0], patience=PATIENCE)], self.people)
        for first, last in self.pages():
            loader.request("POST", "/seed", {"first": first, "last": last, "people": self.people})
        self.operator.request("POST", "/api/users", {"user": {**LOGIN["user"], "username": "ann"}})
        self.operator.request("POST", f"/flags/{ANN}", {"wanted": True})
        for client in self.clients:
            client.start()
        self.serve_a_little()

    def replace(self, nodes: Sequence[ClusterNode], package: Path, kills: bool = False) -> None:
        for node in nodes:
            node.kill() if kills and node is nodes[len(nodes) // 2] else node.stop()
            self.start(node, package)
            self.serve_a_little()

    def migrate(self, package: Path, name: str, pauses: bool = False) -> None:
        """Deploy a migration, and kill a node that converts rows. A paused old node is fenced."""
        *first, last = self.nodes
        self.replace(first, package)
        assert not any(f"{name}: converting" in node.log for node in first), "it did not wait"
        pauses = pauses and bool(first)
        last.signal(signal.SIGSTOP) if pauses else self.replace([last], package)

        def logged(text: str) -> list[ClusterNode]:
            return [node for node in self.nodes if f"{name}: {text}" in node.log]

        self.wait(lambda: logged("converting"), f"{name} converts rows")
        victim = logged("converting")[0]  # the node that makes the steps is the first to know
        self.wait(lambda: is_under_way(victim), f"{name} has converted some rows")
        progress = progress_of(victim)
        self.crash(victim)
        print(f"  killed {victim.name} in {name}: {progress.get('text', 'done')}", flush=True)
        if pauses:
            last.signal(signal.SIGCONT)
            self.wait(lambda: "the program is too old" in last.log, "the old node is fenced")
            if self.url:
                self.wait(lambda: last.process.poll() is not None, "the old node stops")
            else:
                assert not last.is_ready()
                last.stop()
            self.start(last, package)
        self.wait(lambda: not any(map(progress_of, self.nodes)), f"{name} is done")
        self.serve_a_little()

    def crash(self, node: ClusterNode) -> None:
        node.kill()
        self.start(node, node.package)
        self.compare_indexes([node])

    def compare_indexes(self, nodes: Sequence[ClusterNode]) -> None:
        """Compare the indexed queries on the migrated slots with scans, in one transaction."""
        for node in nodes:
            low = -self.operator.rng.randrange(1, 2 * self.people)
            auditor = Client(0, [replace(node, patience=PATIENCE)], self.people)
            audit = auditor.request("GET", f"/audit/{low}")
            indexed = sorted(itertools.chain.from_iterable(audit["indexed_comments"]))
            assert indexed == sorted(audit["comments"]) != [], f"{node.name}: {audit}"
            assert audit["indexed_articles"] == audit["articles"] != [], f"{node.name}: {audit}"

    def restore(self) -> None:
        """Replace all data by a backup, and kill a node that may be building its indexes."""
        backup = self.folder / "backup"
        operate("backup", *self.address[-2:], "-o", backup)
        for node in self.nodes:
            node.kill()
            node.process = None
            shutil.rmtree(node.data, ignore_errors=True)
        if self.server is None:
            operate("restore", backup, "--data", self.nodes[0].data)
        else:
            self.url = self.nodes[0].environment["SOMA_DATABASE_URL"] = (
                self.server.create_database()
            )
            operate("restore", backup, "--database", self.url)
        for node in self.nodes:
            self.start(node, node.package)
        self.crash(self.nodes[0])

    def interrupted(self, has_begun: Callable[[], Any], *command: object) -> None:
        """Run an operator's command, kill its node meanwhile, and repeat it if it fails."""
        running = launch(*command)
        self.wait(lambda: running.poll() is not None or has_begun(), f"soma {command[0]} begins")
        self.crash(self.nodes[0])
        running.communicate(timeout=PATIENCE)
        if running.returncode:
            operate(*command)
        outcome = "failed and was repeated" if running.returncode else "succeeded"
        print(f"  killed n0 in soma {command[0]}, which {outcome}", flush=True)

    @property
    def address(self) -> list[str]:
        return [f"127.0.0.1:{self.nodes[0].port}", *(["--database", self.url] if self.url else [])]

    def change_ann(self, code: str) -> None:
        find = 'let ann = first(users.values |> filter(u => u.username == "ann"))\n'
        operate("eval", *self.address, "--write", find + code)

    def fix(self) -> None:
        self.operator.request("POST", "/api/users/login", LOGIN)
        self.change_ann('users.set(ann.id, { ...ann, about: "fixed" })')
        self.crash(self.nodes[0])
        assert self.operator.request("GET", "/api/profiles/ann")["profile"]["bio"] == "fixed"

    def export(self) -> None:
        def has_begun() -> bool:
            with suppress(FileNotFoundError):
                return any(one.stat().st_size for one in self.folder.glob(".soma-export-*/backup"))
            return True

        self.interrupted(
            has_begun, "export", *self.address[-2:], "-o", self.folder / "export.sqlite"
        )
        with closing(sqlite3.connect(self.folder / "export.sqlite")) as export:
            query = "select count(*) from articles_articles where words > 0 and lang = 'en'"
            assert export.execute(query).fetchone() == (4 * self.people,)
            query = "select distinct typeof(created) from articles_comments"
            assert export.execute(query).fetchall() == [("text",)]

    def erase(self) -> None:
        def has_begun() -> bool:  # a purge first blanks the stored responses
            retry = self.nodes[0].request(
                "POST", "/flags/-1", {"wanted": True}, Idempotency_Key="k"
            )
            return retry.status == 410

        assert not has_begun()
        assert self.files_with(LOGIN["user"]["email"])
        self.change_ann("users.delete(ann.id) hashes.delete(ann.id)")
        operate("eval", *self.address, "--write", "--cell", "Articles", f"forget({ANN})")
        self.interrupted(has_begun, "purge", *self.address)
        assert not (found := self.files_with(LOGIN["user"]["email"])), found
        assert self.operator.request("GET", f"/flags/{ANN}") is False
        self.serve_a_little()

    def files_with(self, text: str) -> list[Path]:
        """Return the data files that contain a string. PostgreSQL's WAL is not among them."""
        folders = [node.data for node in self.nodes]
        if self.server is not None:
            self.server.execute("checkpoint")
            folders.append(self.server.data / "base")
        found = []
        for path in (path for folder in folders for path in folder.rglob("*")):
            with suppress(FileNotFoundError, IsADirectoryError):
                found += [path] if text.encode() in path.read_bytes() else []
        return found

    def finish(self) -> None:
        for client in self.clients:
            client.stopping.set()
        self.wait(lambda: not any(client.is_alive() for client in self.clients), "the clients end")
        for first, last in self.pages():
            page = self.operator.request("GET", f"/inventory/{first}/{last}/{self.people}")
            for n, facts in zip(range(first, last), page, strict=True):
                self.clients[n % CLIENTS].compare(n, facts)
        wanted = set().union(*(client.notices for client in self.clients))
        wait_until(
            lambda: set(self.operator.request("GET", "/notices")) == wanted, "the jobs have run"
        )


def progress_of(node: ClusterNode) -> dict[str, Any]:
    """Return what the dashboard shows of the running migration, if any."""
    return next(iter(node.get("/__soma/state")["migrations"]), {})


def is_under_way(node: ClusterNode) -> bool:
    """Return whether a migration that has started has converted a third of its rows."""
    progress = progress_of(node)
    return progress.get("phase") != "converting" or 3 * progress["rows"] >= progress["total"]


def run(backend: str, folder: Path, built: dict[str, Path], rows: int) -> None:
    first, fields, names, retyped, split, held, backfill = built.values()
    with ExitStack() as stack:
        server = stack.enter_context(PostgresServer()) if backend == "postgres" else None
        url = stack.enter_context(server.database()) if server else ""
        people = max(1, rows // 10 // CLIENTS) * CLIENTS
        campaign = Campaign(folder, 1 if backend == "single" else 3, people, server, url)
        nodes, began = campaign.nodes, time.monotonic()
        for node in nodes:
            stack.callback(node.kill)
        steps = [
            lambda: campaign.begin(first),
            lambda: campaign.replace(nodes, fields, kills=True),
            lambda: campaign.replace(nodes, names, kills=True),
            lambda: campaign.migrate(retyped, "migration 1 of Articles", pauses=True),
            lambda: campaign.migrate(split, "migration 1 of Users"),
            lambda: (campaign.replace(nodes, held), campaign.replace(nodes, split, kills=True)),
            lambda: campaign.migrate(backfill, "migration 2 of Articles"),
            campaign.fix,
            campaign.export,
            campaign.erase,
            campaign.finish,
            campaign.restore,
        ]
        titles = [title.replace("held", "held and rolled back") for title in built]
        titles += ["fix one row", "export for SQL", "erase a user", "every row and job is right"]
        titles += ["restore a backup"]
        for title, step in zip(titles, steps, strict=True):
            step()
            campaign.compare_indexes(nodes)
            campaign.wait(lambda: True, "no response is wrong")
            responses = sum(client.responses for client in campaign.clients)
            retries = sum(client.retries for client in campaign.clients)
            counts = f"{responses:,} responses, {retries:,} retries"
            print(f"{backend}, {time.monotonic() - began:.0f} s: {title} ({counts})", flush=True)


def main() -> None:
    rows = int(sys.argv[1]) if len(sys.argv) > 1 else 100_000
    folder = Path(tempfile.mkdtemp(prefix="soma-migrations-"))
    print(f"{rows:,} rows, logs in {folder}", flush=True)
    built = build_versions(folder)
    for backend in sys.argv[2:] or BACKENDS:
        run(backend, folder / backend, built, rows)
    print("no write was lost, and no response was wrong")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
