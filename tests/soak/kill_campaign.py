"""Repeated SIGKILL under load: `python -m tests.soak.kill_campaign KILLS [SEED]`.

Eight clients, each with its own keep-alive connection, write to a built package until it is killed.
After every restart on the same data, all acknowledged writes must be present, and no handler may be
partly applied. One run starts from a restored backup with its tables on disk, and also compares
indexed queries with scans. Prints the campaign's statistics.
"""

import http.client
import json
import random
import secrets
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from somart.core.base.dashboard_token import TOKEN_HEADER, dashboard_token
from tests.backends.cluster.index_probe import (
    SMALL_CACHE,
    fill_probes,
    probe_mismatches,
    restore_backup,
    with_probes,
)
from tests.support.commands import python_module
from tests.support.nodes import Server
from tests.support.paths import ROOT
from tests.support.ports import free_port
from tests.support.programs import build_package

CLIENTS = 8
ENOUGH = 40  # acknowledgements before a kill: the load is on


@dataclass
class Tally:
    """The statistics of a campaign."""

    kills: int = 0
    acknowledged: int = 0
    cut: int = 0  # requests that got no response
    stored_unheard: int = 0  # those of them that were stored before the kill
    refused: int = 0  # handlers that failed after writing
    slowest_restart: float = 0.0


class Client:
    """One keep-alive connection."""

    def __init__(self, server: Server) -> None:
        host = server.url.removeprefix("http://")
        self._connection = http.client.HTTPConnection(host, timeout=60)
        self._headers = {TOKEN_HEADER: dashboard_token()}  # so that a 5xx has its details

    def post(self, path: str, body: Any) -> tuple[int, Any]:
        """Return the status and JSON body. Raises OSError or HTTPException if there is none."""
        self._connection.request("POST", path, json.dumps(body).encode(), self._headers)
        answer = self._connection.getresponse()
        return answer.status, json.loads(answer.read())

    def close(self) -> None:
        self._connection.close()


@dataclass
class Life:
    """One run of the server: its acknowledged requests, and those that got no response."""

    number: int
    promised: list[tuple[str, str]] = field(default_factory=list)
    cut: list[str] = field(default_factory=list)
    refused: int = 0
    enough: threading.Event = field(default_factory=threading.Event)

    def promise(self, key: str, state: str) -> None:
        self.promised.append((key, state))
        if len(self.promised) >= ENOUGH:
            self.enough.set()


Work = Callable[[Life, Client, str, int], None]
Audit = Callable[[Server], dict[str, str]]
"""The state of every stored key; AssertionError when half of a handler is there."""


def build(source: Path, folder: Path) -> list[str]:
    """Builds a program into `folder/dist`; the command that serves it."""
    build_package(source, folder / "dist")
    return python_module(f"dist.{source.stem}")


def work(life: Life, server: Server, name: str, step: Work) -> None:
    """Send requests one after another until the server is gone."""
    client = Client(server)
    number = 0
    while True:
        number += 1
        key = f"{name}-{number:05}"
        try:
            step(life, client, key, number)
        except OSError, http.client.HTTPException:
            life.cut.append(key)
            break
    client.close()


def one_life(server: Server, life: Life, step: Work, rng: random.Random) -> None:
    """Load from all clients, and SIGKILL somewhere in the middle of it."""
    names = [f"L{life.number:03}C{i}" for i in range(CLIENTS)]
    clients = [threading.Thread(target=work, args=(life, server, n, step)) for n in names]
    for client in clients:
        client.start()
    assert life.enough.wait(120), "the server does not answer"
    threading.Event().wait(rng.uniform(0, 0.25))
    server.kill()
    for client in clients:
        client.join(120)


def campaign(
    command: list[str], folder: Path, data: Path, step: Work, audit: Audit, kills: int, seed: int
) -> Tally:
    """Kills a server that often. Raises AssertionError when something was lost or torn."""
    rng = random.Random(seed)
    tally = Tally()
    expected: dict[str, set[str]] = {}
    server = Server(command, folder, data)
    try:
        for number in range(kills):
            life = Life(number)
            one_life(server, life, step, rng)
            for key, state in life.promised:
                expected.setdefault(key, set()).add(state)
            begin = time.monotonic()
            server = Server(command, folder, data)
            tally.slowest_restart = max(tally.slowest_restart, time.monotonic() - begin)
            found = audit(server)
            compare(found, expected, life)
            tally.kills += 1
            tally.acknowledged += len(life.promised)
            tally.cut += len(life.cut)
            tally.refused += life.refused
            tally.stored_unheard += sum(key in found and key not in expected for key in life.cut)
    finally:
        server.kill()
    return tally


ORDER = ["pending", "booked", "confirmed", "closed"]


def compare(found: dict[str, str], expected: dict[str, set[str]], life: Life) -> None:
    """Every promised key is there, at least as far as was promised."""
    for key, states in expected.items():
        assert key in found, f"life {life.number}: {key} was acknowledged and is lost"
        furthest = max(ORDER.index(state) for state in states)
        assert ORDER.index(found[key]) >= furthest, f"{key} was {states}, and is {found[key]}"


# --- the pricing example -------------------------------------------------------------------------


def trade(life: Life, client: Client, key: str, number: int) -> None:
    """Books a trade, and confirms every second one."""
    order = {"id": key, "symbol": "ACME", "quantity": number, "price": 2.5}
    status, answer = client.post("/book_trade", order)
    assert (status, answer["status"]) == (200, "pending")
    life.promise(key, "pending")
    if number % 2 == 0:
        status, answer = client.post(f"/confirm/{key}", {})
        assert (status, answer["status"]) == (200, "confirmed")
        life.promise(key, "confirmed")


def audit_trades(server: Server) -> dict[str, str]:
    trades = server.call("/blotter")
    assert all(trade["symbol"] == "ACME" and trade["price"] == 2.5 for trade in trades)
    return {trade["id"]: trade["status"] for trade in trades}


# --- the ledger, whose handlers write to five places ---------------------------------------------


def entry(life: Life, client: Client, key: str, number: int) -> None:
    """Books an entry, in one go or with others in the middle; closes some; fails some."""
    how = "book_slowly" if number % 3 == 0 else "book"
    status, answer = client.post(f"/{how}/{key}/{number}", {})
    assert (status, answer) == (200, {"result": number}), answer
    life.promise(key, "booked")
    if number % 2 == 0:
        assert client.post(f"/close/{key}", {})[0] == 200
        life.promise(key, "closed")
    if number % 5 == 0:
        status, answer = client.post(f"/refuse/{key}-refused", {})
        assert status == 409
        assert "refused" in answer["error"]
        life.refused += 1


def audit_ledger(server: Server, restored: bool = False) -> dict[str, str]:
    """Check that debits, credits, journal, states, totals and ids are consistent."""
    found = server.call("/audit")
    debits, states = dict(found["debits"]), dict(found["states"])
    assert dict(found["credits"]) == debits, "credits are not the debits"
    assert {e["id"]: e["amount"] for e in found["journal"]} == debits, "the journal differs"
    numbers = [e["number"] for e in found["journal"]]
    first = min(numbers) if restored else 1  # a restore skips the ids that may have been issued
    assert sorted(numbers) == list(range(first, first + len(debits))), "ids have gaps or repeat"
    assert set(states.values()) <= {"booked", "closed"}, "written, and still open"
    assert found["sum"] == sum(debits.values()), "the total differs"
    assert found["closed"] == sum(state == "closed" for state in states.values())
    assert not any(key.endswith("refused") for key in debits), "a failed handler left a trace"
    return states


def audit_ledger_and_indexes(server: Server) -> dict[str, str]:
    states = audit_ledger(server, restored=True)
    mismatches = probe_mismatches(partial(server.call, method="POST"), random.Random(len(states)))
    assert not mismatches, mismatches[0]
    return states


def restore_with_probes(source: Path, folder: Path) -> list[str]:
    """Build a program with a large indexed slot, and restore a backup of it to `folder/data`."""
    extended = folder / source.name
    extended.write_text(with_probes(source.read_text(encoding="utf-8")), encoding="utf-8")
    command = [*build(extended, folder), *SMALL_CACHE]
    secret, port = folder / "secret", free_port()
    secret.touch(0o600)
    secret.write_text(secrets.token_hex(16), encoding="utf-8")
    address, with_bus = f"127.0.0.1:{port}", [*command, "--cluster-secret-file", str(secret)]
    server = Server(with_bus, folder, folder / "original", port)
    try:
        fill_probes(partial(server.call, method="POST"))
        restore_backup(address, folder, folder / "data", secret)
    finally:
        server.kill()
    return command


PROGRAMS: dict[str, tuple[Path, Work, Audit]] = {
    "pricing": (ROOT / "examples" / "pricing" / "app.cell", trade, audit_trades),
    "ledger": (Path(__file__).parent / "ledger.cell", entry, audit_ledger),
    "restored": (Path(__file__).parent / "ledger.cell", entry, audit_ledger_and_indexes),
}


def run(program: str, folder: Path, kills: int, seed: int) -> Tally:
    """A whole campaign on one of the programs, in an empty folder."""
    source, step, audit = PROGRAMS[program]
    command = (restore_with_probes if program == "restored" else build)(source, folder)
    return campaign(command, folder, folder / "data", step, audit, kills, seed)


def main() -> None:
    """Run a campaign on each program."""
    kills = int(sys.argv[1]) if len(sys.argv) > 1 else 20
    seed = int(sys.argv[2]) if len(sys.argv) > 2 else time.time_ns() % 10**9
    for program in PROGRAMS:
        with tempfile.TemporaryDirectory(dir=Path.cwd()) as folder:
            begin = time.monotonic()
            tally = run(program, Path(folder), kills, seed)
            took = time.monotonic() - begin
        sys.stdout.write(f"{program}, seed {seed}, {took:.0f} s: {tally}\n")


if __name__ == "__main__":
    main()
