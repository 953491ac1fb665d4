"""The search builds valid arguments, follows leads, and checks rules about changes."""

import pytest

from somac.explore import PriorResults, SearchBudget, explore
from somac.explore.searches.results import Lead
from somac.load import load_text
from somac.manifest import Manifest
from somac.prove.goals.bounded_search import committing_calls
from somac.prove.goals.program_model import ProgramModel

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


def test_the_solver_supplies_the_arguments_of_a_handler_that_never_commits():
    program = bank("""on open() { cash.set(uuid(), 0) }
        on pay(t: Transfer) {
            require cash.has(t.from) && t.amount + (t.fee ?? 0) == 7001 else 422 "no"
            require t.amount - (t.fee ?? 0) == 1233 else 422 "no"
            cash.set(t.from, -1)
        }""")

    def solve(_, idle):
        return [("", list(committing_calls(ProgramModel(program, Manifest()), idle)))]

    assert finding(program, 30).status == "warning"
    assert finding(program, 30, solve=solve).trace[-1].args[0]["amount"] == 4117


def test_the_state_of_a_failed_induction_is_tried():
    program = bank("""on put(id: String, n: Int) { cash.set(id, abs(n)) }
        on fold(id: String) { cash.set(id, abs(((cash[id] ?? 0) + 500) * 3 - 23241) - 1) }""")
    assert finding(program).status == "pass"
    assert finding(program, leads=[("r", Lead("fold", (7247,)))]).status == "fail"


def test_a_rule_is_not_tested_while_a_writer_has_changed_nothing():
    found = finding(bank('on odd(id: String) { sha256(id) == "0" && cash.delete(id) }'), 10)
    assert found.status == "warning"
    assert found.sentence.startswith("no explored call of `odd` commits a change")


def test_a_write_whose_rejection_is_always_caught_is_not_covered():
    program = bank("""on put(id: String) { let r = try { _odd(id) }  cash.set("n", 1) }
        on _odd(id: String) { require sha256(id) == "0" else 409 "no"  cash.set(id, -1) }""")
    assert finding(program, 10).sentence.startswith("no explored call completes")


PRICE = "if CONDITION { 2 } else { 1 }"
HELPERS = f"""on _put(id: String, n: Int) {{ cash.set(id, n) }}
    on _price(id: String) -> Int {{ {PRICE} }}"""
RUN = "workflow flow(id: String) {\n%s\n}"
STORE = "\nstep last: sleep 1h\ncash.set(id, n)"
BRANCHES = {
    "a helper's helper": """on _total(id: String) -> Int { _price(id) }
        on go(id: String) { _put(id, _total(id)) }""",
    "a helper that writes": f"""memory {{ log: Map<String, Int> [persistent] }}
        on _total(id: String) -> Int {{ log.set(id, 1)  {PRICE} }}
        on go(id: String) {{ _put(id, _total(id)) }}""",
    "a check": """on _check(id: String) { if CONDITION { return }  require id == "a" else 409 "no" }
        on _checks(id: String) { _check(id)  () }
        on go(id: String) { _checks(id)  _put(id, 1) }""",
    "an early return": "on go(id: String) { _put(id, 2)  if CONDITION { return }  _put(id, 1) }",
    "a skipped item": """on go(id: String) {
        for n in [1, 2] { if CONDITION { continue }  _put(id, n) } }""",
    "a skipped assignment": """on go(id: String) {
        let n = 2  if !(CONDITION) { n = 1 }  _put(id, n) }""",
    "a skipped write": "on go(id: String) { _put(id, 2)  if !(CONDITION) { _put(id, 1) } }",
    "the items of a loop": """on go(id: String) {
        for n in if CONDITION { [2] } else { [1] } { _put(id, n) } }""",
    "the end of a run": RUN % "_put(id, 2)\nif CONDITION { end declined }\nstep last: _put(id, 1)",
    "a lambda that writes": """on go(id: String) {
        _put(id, 1)  map([2], n => if CONDITION { _put(id, n) } else { () }) }""",
    "a batch": """on go(id: String) {
        _put(id, 1)  each 1 n in [2] { if CONDITION { _put(id, n) } } }""",
    "a job": "on go(id: String) { later _put(id, 1)  if CONDITION { later _put(id, 2) } }",
    "a job's argument": f"on go(id: String) {{ later _put(id, {PRICE}) }}",
    "a job's result": """on go(id: String) { later _ask(id) }
        on _ask(id: String) -> Int [outside] { _price(id) }
        on _ask_done(id: String, n: Int) { _put(id, n) }""",
    "a step's write": RUN % "step first: sleep 1h\nif CONDITION { cash.set(id, 2) }",
    "a step's result": RUN % ("step first: let n = _price(id)" + STORE),
    "a step's argument": RUN % f"step first: _put(id, {PRICE})",
    "an argument of all": RUN % f"step first: all _put(key, {PRICE}) for key in [id]",
    "a run's variable": RUN % (f"step first: sleep 1h\nlet n = {PRICE}" + STORE),
    "an assignment": RUN % ("let n = 1\nstep first: sleep 1h\nif CONDITION { n = 2 }" + STORE),
}


@pytest.mark.parametrize("name", BRANCHES)
@pytest.mark.parametrize("is_reached", [False, True])
def test_a_rule_is_tested_only_if_each_branch_that_influences_it_has_run(name, is_reached):
    condition = 'id == "b"' if is_reached else 'sha256(id) == "0"'
    handlers = f"{HELPERS}\n{BRANCHES[name]}".replace("CONDITION", condition)
    text = BANK.replace("HANDLERS", handlers).replace("RULE", "for n in cash { n >= 0 }")
    sentence = finding(load_text(text).program).sentence
    assert sentence.startswith("holds in " if is_reached else "no explored call completes")


@pytest.mark.parametrize(
    "handlers",
    [
        "on go(id: String) { _price(id)  _put(id, 1) }",
        """memory { rows: Map<String, Map> [persistent] }
        on go(id: String) { rows.set(id, { n: 1 })  _put(id, rows[id]?.n ?? 0) }""",
        """on show(id: String) -> Int { _price(id) }  on go(id: String) { _put(id, 1) }
        } test "t" { go("a")  assert show("a") == 1""",
        """on _check(id: String) { if id == "b" { fail(403, "banned") } }
        on go(id: String) { _check(id)  _put(id, 1) }""",
        'on go(id: String) { _put(id, match id { "a" -> 1  _ -> fail(400, "unknown") }) }',
        "on go(id: String) { if CONDITION { return }  _put(id, 1) }",
    ],
    ids=["unused", "never missing", "used by a test", "fails", "an arm fails", "before any write"],
)
def test_a_branch_without_influence_need_not_run(handlers):
    handlers = f"{HELPERS}\n{handlers}".replace("CONDITION", 'sha256(id) == "0"')
    text = BANK.replace("HANDLERS", handlers).replace("RULE", "for n in cash { n >= 0 }")
    assert finding(load_text(text).program).sentence.startswith("holds in ")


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
