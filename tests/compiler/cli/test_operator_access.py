"""`soma eval`, `soma export` and the slot browser, on one running node."""

import csv
import io
import json
import re
import sqlite3
import sys
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing

import pytest

from somac.cli import run_command
from somac.eval_compiler import Rejected, compile_code
from somart.core.base import limits
from tests.support.commands import SOMA, python_module, run_soma
from tests.support.nodes import ServedNode, Server

pytestmark = pytest.mark.slow

PROGRAM = """const VAT = 20
cell type Size { variants { Small, Large } }
cell type Item { name: String, price: Int, size: Size = Small }
cell Shop {
    memory {
        items: Map<String, Item> [persistent]
        stock: Map<String, Int> [persistent]
        invariant (stock.get("ink") ?? 0) >= 0
    }
    memory {
        likes: Map<(Int, String), Bool> [persistent]
        cards: Map<String, String> [persistent, encrypted]
        visits: List<Int> [persistent]
    }
    state order { initial: open  open -> paid }
    on seed() [public] {
        items.set("1", Item { name: "<b>ink</b>, \\"blue\\"", price: 3 })
        stock.set("ink", 5)
        stock.set("=1+1", -2)
        likes.set((7, "a b"), true)
        cards.set("ann", "4242")
        for n in range(0, 60) { visits.append(n) }
        transition("o1", "paid")
    }
}
cell Notes { memory { notes: Map<String, String> [persistent] } }
"""


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    (folder / "shop.cell").write_text(PROGRAM)
    (folder / "soma.toml").write_text('[auth]\nkeys = "file:keys"\n')
    keys = {}
    for role in ("operator", "clerk"):
        command = ["auth", "new", role, "--role", role, "--keys", "keys"]
        keys[role] = re.search(r"soma_\S+", run_soma(*command, cwd=folder).check().out)[0]
    server = Server([*SOMA, "serve", "shop.cell"], folder, folder / "data")
    try:
        server.call("/seed", {})
        server.keys, server.folder = keys, folder
        yield server
    finally:
        server.kill()


@pytest.fixture
def evaluate(shop, capsys):
    def run(*words):
        code = run_command(["eval", shop.bus, *words])
        out, err = capsys.readouterr()
        return code, (err if code else out).strip()

    return run


def test_eval_reads_slots_states_and_constants(evaluate):
    code = (
        'let cheap = items.values |> filter(i => i.price < VAT)\n[cheap[0].price, get_status("o1")]'
    )
    assert evaluate("--json", code) == (0, '[3, "paid"]')


def test_eval_writes_only_with_write_and_under_the_invariants(evaluate, shop):
    assert "pass --write" in evaluate('notes.set("a", "1")')[1]
    assert "invariant" in evaluate("--write", 'notes.set("b", "2")  stock.set("ink", -1)')[1]
    assert evaluate("--write", 'items.set("2", from_json("5"))')[0] == 1
    assert evaluate("--write", 'notes.set("c", "3")  notes.keys') == (0, '["c"]')
    assert any("audit: eval --write by" in line and 'notes.set("c"' in line for line in shop.lines)
    operator = {"Authorization": f"Bearer {shop.keys['operator']}"}
    state = shop.request("GET", "/__soma/state", headers=operator).body
    assert any("wrote 1 row" in one["what"] for one in state["changes"])


@pytest.mark.soak
def test_eval_shows_a_missing_row_and_explains_a_bare_slot(evaluate):
    assert evaluate('items.get("none")') == (0, "null")
    assert "slots: items, stock" in evaluate("items")[1]


@pytest.mark.soak
def test_eval_is_bounded_in_size(evaluate):
    assert "characters" in evaluate(f"range(0, {limits.EVAL_RESULT_CHARS // 4})")[1]
    many = f'for i in range(0, {limits.EVAL_ROWS + 1}) {{ notes.set("{{i}}", "") }}'
    assert "the limit is" in evaluate("--write", many)[1]


@pytest.mark.soak
def test_infinite_loop_is_stopped_while_the_node_serves(evaluate, shop):
    with ThreadPoolExecutor() as pool:
        endless = pool.submit(
            evaluate, "let n = 0\nwhile true { let r = try { range(0, 9) |> map(x => x + n) } }"
        )
        while not endless.done():
            with urllib.request.urlopen(
                f"{shop.url}/__soma/health", timeout=limits.EVAL_SECONDS / 2
            ):
                wait([endless], 0.2)
    assert "ran for more than" in endless.result()[1]


def test_the_repl_keeps_variables(evaluate, monkeypatch):
    lines = 'let n = stock.get("ink")\nif n > 1 {\n n * 2\n}\n:quit\nn\n'
    monkeypatch.setattr(sys, "stdin", io.StringIO(lines))
    assert evaluate() == (0, "10")


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        ('read_file("x")', "read_file() is not available"),
        ('[1] |> map(x => "{env(x)}")', "env() is not available"),
        ('"GET" |> http_request("http://localhost")', "http_request() is not available"),
        ('delegate("Shop", "seed")', "delegate() is not available"),
        ("later seed()", "is not available"),
        ("emit seed()", "is not available"),
        ('forget("o1")', "pass --write"),
        ('1 } on f() [python("os:getpid")] on g() { 2', "without declarations"),
        ("1 +", "unexpected end of input"),
        ("1\n) 2", "line 2"),
    ],
)
def test_eval_can_access_only_memory(code, reason):
    request = {"code": code, "cell": "", "write": False, "variables": []}
    with pytest.raises(Rejected, match=reason.replace("()", r"\(\)")):
        compile_code({**request, "sources": {"a.cell": PROGRAM}, "cells": [], "runtime": "somart"})


@pytest.mark.parametrize("flags", [(), ("--eval",)])
@pytest.mark.soak
def test_a_built_package_evaluates_only_with_its_compiler(flags, soma, cell, tmp_path):
    source = "cell A { memory { n: Map<String, Int> [persistent] } on f() { n.len } }"
    assert soma("build", cell(source), *flags).code == 0
    server = Server(python_module("app"), tmp_path / "dist", tmp_path / "data")
    try:
        address = server.bus
        done = soma("eval", address, 'sha256("a") |> len()')
        assert (done.out == "64\n") if flags else ("soma build --eval" in done.err), done
        assert soma("purge", address).code == 0
    finally:
        assert server.stop() == 0


def test_export_to_sqlite_has_a_column_per_field(shop, tmp_path, capsys):
    assert run_command(["export", shop.bus, "-o", str(tmp_path / "a.db")]) == 0
    assert "Shop.cards" in capsys.readouterr().err
    with closing(sqlite3.connect(tmp_path / "a.db")) as db:
        ((key, _name, price, size, _json),) = db.execute("select * from shop_items")
        assert (key, price, size) == ("1", 3, "Small")
        assert db.execute("select key_1, key_2, value from shop_likes").fetchall() == [
            (7, "a b", 1)
        ]
        assert db.execute("select * from shop_cards").fetchall() == [("ann",)]
        assert db.execute("select sum(value) from shop_visits_log").fetchall() == [
            (sum(range(60)),)
        ]
        assert db.execute("select id, state from shop_order_history").fetchall() == [("o1", "paid")]
    assert run_command(["export", shop.bus, "-o", str(tmp_path / "a.db")]) == 1
    assert run_command(["export", str(tmp_path), "-o", str(tmp_path / "b.db")]) == 2


def test_export_to_csv_decrypts_with_the_key(shop, tmp_path):
    key = str(shop.folder / "data" / "soma.key")
    assert run_command(["backup", shop.bus, "-o", str(tmp_path / "backup")]) == 0
    options = ["--format", "csv", "--key-file", key, "-o", str(tmp_path / "out")]
    assert run_command(["export", str(tmp_path / "backup"), *options]) == 0

    def rows(name):
        return list(csv.DictReader(io.StringIO((tmp_path / "out" / f"{name}.csv").read_text())))

    assert any("audit: backup or export by" in line and "@" in line for line in shop.lines)
    assert rows("shop_cards") == [{"key": "ann", "value": "4242"}]
    assert {"key": "'=1+1", "value": "-2"} in rows("shop_stock")
    assert rows("shop_items")[0]["name"] == '<b>ink</b>, "blue"'
    assert sorted(path.name for path in tmp_path.iterdir()) == ["backup", "out"]


def test_dry_run_requires_the_key_of_encrypted_slots(shop, capsys):
    assert run_command(["migrate", shop.bus, str(shop.folder / "shop.cell")]) == 1
    assert "pass their key as --key-file" in capsys.readouterr().err


def browse(shop, query, role="operator"):
    headers = {"Authorization": f"Bearer {shop.keys[role]}"} if role else {}
    try:
        request = urllib.request.Request(f"{shop.url}/__soma/slots?{query}", headers=headers)
        with urllib.request.urlopen(request, timeout=30) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        with error:
            return error.code


def test_only_operators_browse_slots(shop):
    assert browse(shop, "slot=Shop.cards", None) == 401
    assert browse(shop, "slot=Shop.cards", "clerk") == 403
    assert browse(shop, "slot=Shop.cards")["rows"] == [["ann", '"••••••"']]
    assert browse(shop, "slot=Shop.likes")["rows"] == [['[7, "a b"]', "true"]]
    first = browse(shop, "slot=Shop.visits")
    second = browse(shop, f"slot=Shop.visits&after={first['next']}")
    assert [int(value) for _, value in first["rows"] + second["rows"]] == list(range(60))
    assert second["next"] is None


def test_a_purge_names_the_jobs_and_records_that_it_cannot_erase(soma, tmp_path):
    (tmp_path / "app.cell").write_text("""cell Mail {
        memory { sent: List<String>, unused: List<String> }
        on send(to: String) { sent.append(to)  later deliver(to) [in 1d] }
        on deliver(to: String) { print(to) }
    }""")
    with ServedNode(tmp_path, "a", "", program=tmp_path / "app.cell") as node:
        node.wait_ready()
        assert "not erased" not in soma("purge", node.bus).out
        node.call("send", to="ann@example.com")
        report = soma("purge", node.bus).out
    assert "not erased: the arguments of the pending and dead-lettered jobs of Mail (" in report
    assert "not erased: the records appended to Mail.sent (" in report
