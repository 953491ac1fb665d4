"""The search builds valid arguments, and checks rules about changes."""

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.search import PriorResults, SearchBudget, explore

pytestmark = pytest.mark.slow
BANK = """cell type Transfer { from: String, to: String, amount: Int, fee: Int? }
cell type Card { number: String [pattern("^[0-9]{12}$")], month: Int [ge(3), le(12)], ok: Bool }
cell type Leg { transfer: Transfer, card: Card }
cell type Batch { legs: List<Leg> [min_length(2)], limits: Map<String, Int> }
cell Bank {
    memory { cash: Map<String, Int> [persistent] }
    rule "r" RULE
    HANDLERS
}"""
GROWS = "for old -> new in cash { new == (old ?? 0) + 1 }"
ADD = "cash.set(id, (cash[id] ?? 0) + 1)"


def bank(handlers, rule="for n in cash { n >= 0 }"):
    return load_text(BANK.replace("HANDLERS", handlers).replace("RULE", rule)).program


def finding(program, states=100, **prior):
    budget = SearchBudget(600, 0, states=states, depth=3)
    return explore(program, Manifest(), budget, PriorResults(**prior)).findings[0]


@pytest.mark.parametrize(
    ("kind", "condition"),
    [
        ("List<Transfer>", "x |> any(t => t.from != t.to && t.amount > 1 && t.fee == ())"),
        ("Leg", "x.transfer.from != x.transfer.to && x.card.month == 12 && !x.card.ok"),
        ("Batch", "x.legs[0].card.ok && !x.legs[1].card.ok && len(x.limits) > 0"),
        ("Patch<Transfer>", "x.from == () && x.to != () && x.amount == 2"),
    ],
)
def test_several_fields_vary_together(kind, condition):
    pay = f'on pay(x: {kind}) {{ require {condition} else 422 "no"  cash.set("k", -1) }}'
    found = finding(bank(pay))
    assert (found.status, len(found.trace)) == ("fail", 1)


@pytest.mark.parametrize(
    ("handlers", "status"),
    [
        (f"on add(id: String) {{ {ADD} }}", "pass"),
        (f"on add(id: String) {{ {ADD} {ADD} }}", "fail"),
        (f"on add(id: String) {{ {ADD} }} on remove(id: String) {{ cash.delete(id) }}", "fail"),
        (f"on add(id: String) {{ each 1 n in [1, 2] {{ {ADD} }} }}", "pass"),
        (f"on add(id: String) {{ each 2 n in [1, 2] {{ {ADD} }} }}", "fail"),
    ],
)
def test_a_rule_about_changes_sees_each_transaction(handlers, status):
    assert finding(bank(handlers, GROWS), 10).status == status


def test_an_enforced_rule_about_changes_rejects_explored_calls():
    handlers = f'rule "e" [enforced] {GROWS}  on put(id: String, n: Int) {{ cash.set(id, n) }}'
    assert finding(bank(handlers), 10).status == "pass"


@pytest.mark.parametrize(("level", "status"), [("strong", "pass"), ("eventual", "fail")])
def test_the_merge_of_a_concurrent_write_is_a_change(level, status):
    handlers = f"""scale {{ replicas: 3, consistency: {level} }}
        on put(id: String, n: Int) {{ if !cash.has(id) {{ cash.set(id, n) }} }}"""
    assert finding(bank(handlers, "for old -> new in cash { old == () }"), 30).status == status


@pytest.mark.parametrize(
    ("rule", "guard", "status"),
    [
        ("for old -> new in cash { fits(new ?? 0) }", "n", "pass"),
        ("for old -> new in cash { fits(new ?? 0) }", "n + 1", "fail"),
        ('for n in cash { n > 0 }  rule "e" [enforced] for n in cash { fits(n) }', "n + 1", "pass"),
    ],
)
def test_a_rule_can_share_a_helper_with_a_handler_that_writes(rule, guard, status):
    handlers = f"""on fits(n: Int) -> Bool {{ n > 0 }}
        on put(n: Int) {{ if fits({guard}) {{ cash.set("a", n) }} }}"""
    result = finding(bank(handlers, rule), 10)
    assert result.status == status
    assert "effects" not in str(result)


def test_the_search_tries_a_role_that_only_a_policy_requires():
    handlers = """policy "p" for n in cash { contains(caller.roles, "teller") }
        on put(n: Int) [POST "/cash", user] { cash.set("a", n) }"""
    result = finding(bank(handlers))
    assert result.status == "fail"
    assert "--role teller" in str(result)


@pytest.mark.parametrize(
    ("condition", "status"),
    [
        ('form.fields.to.text == "vault" && transfer.to != "vault"', "pass"),
        ('form.fields.to.text != "vault" && transfer.to == "vault"', "pass"),
        ('transfer.to == "vault" && transfer.amount == 4711', "fail"),
    ],
)
def test_the_texts_of_a_form_agree_with_its_value(condition, status):
    pay = f"""on pay(form: Form<Transfer>) [POST "/pay"] {{
        let transfer = form.value ?? fail(422, "invalid")
        require {condition} else 422 "no"
        cash.set("k", -1)
    }}"""
    assert explore(bank(pay), Manifest(), SearchBudget(0.2, 0)).findings[0].status == status


@pytest.mark.parametrize(
    ("condition", "status"),
    [
        ('req.method != "DELETE" || req.ip == "" || !starts_with(req.path, "/cash/")', "pass"),
        ('name == ""', "pass"),
        ('req.path != "/cash/" + name || req.ip == "127.0.0.1"', "pass"),
        ('req.method == "DELETE"', "fail"),
    ],
)
def test_a_request_is_one_that_reaches_its_route(condition, status):
    drop = f"""on drop(req: Request, name: String) [DELETE "/cash/{{name}}"] {{
        if {condition} {{ cash.set("k", -1) }}
    }}"""
    assert explore(bank(drop), Manifest(), SearchBudget(0.1, 0)).findings[0].status == status
