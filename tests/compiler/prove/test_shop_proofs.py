"""Rules that need a product, or a relation between fields that the program never states."""

import pytest

from somac.load import load, load_text
from somac.manifest import load_manifest
from tests.compiler.prove.shop_rules import verdicts_on
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

CART = """cell type Item { price: PRICE, count: Int, total: PRICE }
cell Cart {
    memory { items: Map<String, Item> [persistent] }
    rule "r" for i in items { i.total == i.price * i.count }
    on add(name: String, price: PRICE [gt(0)]) {
        items.set(name, { price, count: 1, total: price })
    }
    on edit(name: String, n: Int [ge(1)], price: PRICE [gt(0)]) {
        let i = items[name] ?? fail(404, "no such item")
        items.set(name, { ...i, CHANGE })
    }
}"""
CHANGES = {
    "count: i.count + n, total: i.total + i.price * n": True,
    "count: i.count - n, total: i.total - n * i.price": True,
    "count: i.count + 1, total: i.total + i.price": True,
    "count: 2 * i.count, total: i.total + i.total": True,
    "count: n, total: i.total + i.price * (n - i.count)": True,
    "price, total: i.total + (price - i.price) * i.count": True,
    "price, count: i.count + n, total: price * n + i.count * price": True,
    "count: i.count + n, total: i.total + price * n": False,
    "count: i.count + n + 7001, total: i.total + i.price * (n + 7000)": False,
}

HOLDS = """cell type Card { id: Int, blocked: Int }
cell type Hold { card: Int, limit: Int, spent: Int, amount: Int, void: Bool }
cell Cards {
    memory {
        cards: Map<Int, Card> [persistent]
        holds: Map<Int, Hold> [persistent, references(card -> cards)]
    }
    rule "sum" for c in cards {
        c.blocked == (holds.values |> filter(h => h.card == c.id) |> sum_by("amount"))
    }
    rule "r" for c in cards { c.blocked >= 0 }
    on issue() { let id = next_id()  cards.set(id, { id, blocked: 0 }) }
    on block(card: Int, amount: Int [ge(1)]) {
        _add(card, amount)
        holds.set(next_id(), { card, amount, limit: amount, spent: 0, void: false })
    }
    on change(id: Int, limit: Int [ge(0)]) {
        let hold = holds[id] ?? fail(404, "no such hold")
        require limit >= hold.spent && GUARD else 409 "not now"
        _add(hold.card, limit - hold.limit)
        holds.set(id, { ...hold, limit, amount: hold.amount + limit - hold.limit })
    }
    on spend(id: Int, amount: Int [ge(1)]) {
        let hold = holds[id] ?? fail(404, "no such hold")
        require amount <= hold.amount else 409 "more than is held"
        _add(hold.card, -amount)
        holds.set(id, { ...hold, spent: hold.spent + amount, amount: hold.amount - amount })
    }
    on _add(id: Int, amount: Int) {
        let card = cards[id] ?? fail(404, "no such card")
        cards.set(id, { ...card, blocked: card.blocked + amount })
    }
    MORE
}"""
VOID_HOLD = """on void(id: Int) {
    let hold = holds[id] ?? fail(404, "no such hold")
    require CONDITION else 409 "not now"
    _add(hold.card, -hold.amount)
    holds.set(id, { ...hold, amount: 0, void: true })
}"""
RELATIONS = {
    "of three fields": ("true", "", "proved"),
    "under a flag": ("!hold.void", VOID_HOLD.replace("CONDITION", "true"), "proved"),
    "that the search takes for general": (
        "!hold.void",
        VOID_HOLD.replace("CONDITION", 'sha256("{id}") == "0"'),
        "proved",
    ),
    "that a handler breaks": ("true", VOID_HOLD.replace("CONDITION", "true"), "violated"),
    "that a handler breaks unseen": (
        "true",
        VOID_HOLD.replace("CONDITION", 'sha256("{id}") == "0"'),
        "checked",
    ),
}


@pytest.mark.parametrize("price", ["Decimal", "Int"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_price_times_a_count(price, change):
    program = load_text(CART.replace("PRICE", price).replace("CHANGE", change)).program
    assert verdicts_on(program)["r"].verdict == ("proved" if CHANGES[change] else "violated")


@pytest.mark.parametrize("name", RELATIONS)
def test_a_relation(name):
    guard, more, verdict = RELATIONS[name]
    program = load_text(HOLDS.replace("GUARD", guard).replace("MORE", more)).program
    finding = verdicts_on(program)["r"]
    assert finding.verdict == verdict
    if verdict == "proved":  # A node validates stored data against it.
        lemmas = dict(finding.remarks)["lemmas"].split("; ")
        assert any(all(x in lemma for x in (".limit", ".spent", ".amount")) for lemma in lemmas)


@pytest.mark.parametrize("name", ["warehouse", "leave"])
def test_the_rules_of_whole_services(name):
    path = ROOT / "bench" / "proofs" / name / "main.cell"
    findings = verdicts_on(load(path).program, load_manifest(path)[0])
    assert [rule for rule, finding in findings.items() if finding.verdict != "proved"] == []
