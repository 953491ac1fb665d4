"""Jobs with `each` and streamed queries, on real nodes that are killed."""

import csv
import http.client
import json

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.search import SearchBudget, explore
from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

SHOP = """cell type Item { id: Int, owner: String, unit_price: Decimal [wire("unitPrice")] }
cell type Brief { id: Int }
cell Shop [public] {
    memory {
        items: Map<Int, Item> [persistent]
        flags: Map<String, Int> [persistent, public]
    }
    policy "shared" [public, any_caller] for item in items {
        item.owner == "all" || flags.has("open")
    }
    on fill(size: Int) [POST "/fill"] {
        flags.set("open", 1)
        each 500 n in range(0, size) {
            let owner = if n % 2 == 0 { "all" } else { "ann" }
            items.set(n, { id: n, owner: owner, unit_price: decimal("1.50") })
        }
        flags.delete("open")
    }
    on flag(name: String, at: Int) [POST "/flag"] { flags.set(name, at) }
    on begin(by: Decimal) [POST "/begin"] {
        later reprice(by) [unique "reprice", tries forever, pause 50ms, caller]
    }
    on abort(by: Decimal) [POST "/abort"] { cancel reprice(by) }
    on status() [GET "/status"] { job_status("reprice") }
    on reprice(by: Decimal) [per_user] {
        flags.set("starts", (flags["starts"] ?? 0) + 1)
        each 100 item in items.values {
            require flags["fail"] != item.id else "blocked"
            if flags["hang"] == item.id { sleep(30s) }
            items.set(item.id, { ...item, unit_price: item.unit_price + by })
        }
        flags["starts"]
    }
    on table() [GET "/items.csv"] { items.values |> stream_csv("items.csv") }
    on brief(low: Int) -> Response<List<Brief>> [GET "/brief"] {
        items.values |> filter(i => i.id >= low) |> sort_by(i => i.id, "desc") |> stream_jsonl()
    }
    on broken() [GET "/broken"] { stream_jsonl(items.values |> map(i => idiv(1, 2400 - i.id))) }
}"""


@pytest.fixture(params=["embedded", "postgres"])
def start(request, tmp_path):
    (tmp_path / "app.cell").write_text(SHOP)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    url = request.getfixturevalue("database_url") if request.param == "postgres" else None
    return lambda: ServedNode(tmp_path, "node", url, program=tmp_path / "app.cell")


def prices(node):
    return [row["unitPrice"] for row in csv.DictReader(node.get("/items.csv").splitlines())]


def wait_for_status(node, field, value):
    wait_until(lambda: node.get("/status").get(field) == value, f"{field} is {value}")


def test_a_job_applies_each_batch_once_across_failures_and_a_kill(start):
    with start() as node:
        node.wait_ready().call("fill", size=1000)
        node.call("flag", name="fail", at=250)
        node.call("flag", name="hang", at=650)
        node.call("begin", by="1.00")
        wait_until(lambda: "items 101 to 200" in (node.get("/status")["error"] or ""), "it fails")
        node.call("flag", name="fail", at=-1)
        wait_for_status(node, "progress", {"done": 300, "total": 500})
        node.call("flag", name="hang", at=-1)
    with start() as node:
        wait_for_status(node.wait_ready(), "state", "done")
        assert node.get("/status")["result"] == 1
        assert prices(node) == ["2.50"] * 500

        node.call("flag", name="fail", at=250)
        node.call("begin", by="1.00")
        wait_for_status(node, "progress", {"done": 100, "total": 500})
        node.call("abort", by="1.00")
        wait_for_status(node, "state", "cancelled")
        assert prices(node) == ["3.50"] * 100 + ["2.50"] * 400


def test_streams_follow_policies_and_types_and_show_a_failure(start):
    with start() as node:
        assert node.wait_ready().get("/items.csv") == "id,owner,unitPrice\n"
        node.call("fill", size=2500)
        _, table, headers = node.request("GET", "/items.csv")
        assert table.splitlines() == ["id,owner,unitPrice"] + [
            f"{n},all,1.50" for n in range(0, 2500, 2)
        ]
        assert headers["Content-Disposition"] == 'attachment; filename="items.csv"'
        assert node.request("HEAD", "/items.csv")[:2] == (200, "")
        lines = node.get("/brief?low=10").splitlines()
        assert [*map(json.loads, lines)] == [{"id": n} for n in range(2498, 9, -2)]
        with pytest.raises(http.client.IncompleteRead) as failure:
            node.get("/broken")
        assert failure.value.partial.endswith(b'0\n"error: the response is incomplete')
        node.wait_for_log("a streamed response was aborted")


def test_a_download_omits_the_fields_of_a_newer_version(start, tmp_path):
    with start() as node:
        node.wait_ready().call("fill", size=4)
    with_tax = SHOP.replace("owner: String", "owner: String, tax: Int = 7")
    (tmp_path / "app.cell").write_text(with_tax.replace("owner: owner,", "owner: owner, tax: 7,"))
    with start() as node:
        node.wait_ready().call("fill", size=2)
    (tmp_path / "app.cell").write_text(SHOP)
    with start() as node:
        assert node.wait_ready().get("/items.csv") == "id,owner,unitPrice\n0,all,1.50\n2,all,1.50\n"


def test_the_search_runs_the_batches_of_a_job():
    source = """cell Shop {
        memory { counts: Map<Int, Int> [persistent] }
        rule "small" for count in counts { count < 2 }
        on begin() [POST "/begin"] { later fill() }
        on fill() { each 1 n in [1, 2] { counts.set(n, n) } }
    }"""
    program = load_text(source).program
    findings = explore(program, Manifest(), SearchBudget(2)).findings
    assert [finding.prop for finding in findings if finding.status == "fail"] == ["small"]
