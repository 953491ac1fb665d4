"""The search for counterexamples to rules continues from the data and the users of tests."""

import json
import runpy

import pytest

from somac.cli.commands import invoke
from somac.verify.search import SearchBudget

pytestmark = pytest.mark.slow

SHOP = """setting MAIL_URL: String = ""
cell type Claims { plan: String = "" }
cell type Price { item: String, cents: Int }
cell Shop {
    memory {
        prices: Map<Int, Price> [persistent]
        sales: Map<Int, Int> [persistent]
        links: Map<String, Bool> [persistent]
    }
    rule "positive" for cents in sales { cents > 0 }
    on invite() [POST "/links", public] { later mail() }
    on mail() -> String [outside, effects] {
        let token = sha256(uuid())
        if MAIL_URL != "" { http_request("POST", MAIL_URL, { json: { token } }) }
        sha256(token)
    }
    on mail_done(hash: String) { links.set(hash, true) }
    on offer(token: String, item: String, cents: Int [ge(1)]) [POST "/prices", public] {
        require links.has(sha256(token)) else 403 "bad link"
        prices.set(next_id(), { item, cents })
    }
    on sell(req: Request, item: String) [POST "/sales", user] {
        let price = (prices.values |> find(p => p.item == item)) ?? fail(404, "no price")
        sales.set(next_id(), %s)
    }
}
"""
PRICE = 'prices.set(9, { item: "tea", cents: %d })'
MAILED = """test "t" {
    MAIL_URL = "https://mail.example"
    invite()
    advance_clock(0)
    offer(calls("POST {MAIL_URL}")[0].body.token, "tea", 1)
}"""


@pytest.fixture
def verified(tmp_path, monkeypatch, capsys):
    """Verifies the shop with the amount of a sale and a test file, and returns its rule."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setattr("somac.verify.scheduler.order.SearchBudget", lambda **_: SearchBudget(0.2))

    def run(amount, tests):
        (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
        (tmp_path / "main.cell").write_text(SHOP % amount)
        (tmp_path / "tests").mkdir()
        (tmp_path / "tests/shop.cell").write_text(tests)
        invoke(["verify", "--json", "--emit-tests", "out", "main.cell"])
        output, errors = capsys.readouterr()
        assert "skips" not in errors
        return json.loads(output)["rules"][0]

    return run


def test_a_counterexample_from_a_fixture_says_so_and_replays(verified):
    tests = f"""cell Given {{ on price() {{ {PRICE % 1} }} }}
        test "t" {{ Given.price()  as_user("ann", [], {{ plan: "hello" }})  sell("tea") }}"""
    amount = 'if slice(sha256(req.claims.plan), 0, 8) == "2cf24dba" { 0 } else { 1 }'
    rule = verified(amount, tests)
    assert rule["verdict"] == "violated"
    assert rule["message"].endswith("after one step from the data of a test")
    assert rule["calls"][0] == '# start with the data of the test "t" after 1 direct write'
    with pytest.raises(AssertionError, match="the rule is false"):
        runpy.run_path("out/test_data_positive.py")["test_data_positive"]()


def test_data_that_no_handler_could_store_refutes_no_proof(verified):
    rule = verified("price.cents", f'test "t" {{ {PRICE % 0}  as_user("ann")  sell("tea") }}')
    assert rule["verdict"] == "proved"


def test_a_test_can_follow_a_mailed_link(verified):
    assert verified("price.cents - 1", MAILED)["verdict"] == "violated"
