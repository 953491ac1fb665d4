"""The first rounds of the search use the tests, and announce only what no proof can contradict."""

import json

import pytest

from somac.manifest import Manifest
from somac.verify.scheduler.rule_search import RuleSearch
from somac.verify.search import PriorResults, SearchBudget
from somac.verify.search.searches.minimization import Minimizer
from tests.support.programs import load_program

pytestmark = pytest.mark.slow

SHOP = """cell type Line { ordered: Int, received: Int = 0 }
cell Shop {
    memory {
        keys: Map<String, Bool> [persistent]
        lines: Map<Int, Line> [persistent]
        links: Map<String, Bool> [persistent]
    }
    %s
    on _check(key: String) { require keys.has(sha256(key)) else 403 "bad key" }
    on order(key: String, qty: Int [ge(1)]) -> Int [POST "/orders"] {
        _check(key)
        let id = next_id()
        lines.set(id, { ordered: qty })
        id
    }
    on receive(key: String, id: Int, qty: Int [ge(1)]) [POST "/receipts"] {
        _check(key)
        let line = lines[id] ?? fail(404, "no line")
        require line.received + qty <= line.ordered + SLACK else 409 "too many"
        lines.set(id, { ...line, received: line.received + qty })
    }
    on cancel(key: String, id: Int) [POST "/cancellations"] { _check(key)  lines.delete(id) }
    on invite() [POST "/links"] { later mail() }
    on send(token: String) [outside] { () }
    on mail() -> String [outside] { let token = sha256(uuid())  send(token)  sha256(token) }
    on mail_done(hash: String) { links.set(hash, true) }
    on enrol(token: String, key: String) [POST "/keys"] {
        require links.has(sha256(token)) else 403 "bad link"
        keys.set(sha256(key), true)
    }
}
"""
RULE = 'rule "r" for line in lines { line.received <= line.ordered }'
FIXTURE = 'keys.set(sha256("open sesame"), true)'
JOINING = """stub("send", ())  invite()  advance_clock(0)
    enrol(calls("send")[0].token, "open sesame")"""
BUDGET = SearchBudget(0.4, is_short=True)


def shop(setup, slack=1, rules=RULE):
    steps = 'let id = order("open sesame", 731)  receive("open sesame", id, 17)'
    test = f'test "t" {{ {setup}  {steps} }}' if setup else ""
    return (SHOP % rules).replace("SLACK", str(slack)) + test


def search_of(text, announced, budget=BUDGET):
    return RuleSearch(load_program(text), Manifest(), budget, announced.append)


def finding_of(result):
    return next(finding for finding in result.findings if finding.prop == "r")


def test_the_first_rounds_find_a_limit_behind_a_mailed_token():
    search = search_of(shop(JOINING), announced := [])
    assert search.first_rounds() == {"r"}
    assert announced == ["r"]
    assert finding_of(search.last_rounds(PriorResults())).status == "fail"
    assert announced == ["r"]


@pytest.mark.parametrize(("proved", "status"), [((), "fail"), (("r",), "pass")])
def test_a_violation_from_a_fixture_waits_for_the_prover(proved, status):
    search = search_of(shop(FIXTURE), announced := [])
    assert (search.first_rounds(), announced) == (set(), [])
    assert finding_of(search.last_rounds(PriorResults(proved))).status == status
    assert announced == ([] if proved else ["r"])


def test_the_prover_learns_nothing_from_a_fixture():
    enforced = RULE.replace('"r"', '"r" [enforced]')
    search = search_of(shop(FIXTURE, rules=enforced), [])
    search.first_rounds()
    assert search.rejecting_rules() == set()
    assert not any(("Shop", "lines") in state for state in search.states())


def test_a_violation_needs_no_fixture_if_another_test_has_signed_up():
    text = """cell Notes {
        memory {
            accounts: Map<String, Bool> [persistent]
            notes: Map<Int, String> [persistent]
        }
        rule "r" [scan] for text in notes { slice(sha256(text), 0, 8) != "2cf24dba" }
        on sign_up(code: String) [POST "/accounts", public] {
            require slice(sha256(code), 0, 8) == "486ea462" else 403 "bad code"
            let user = uuid()
            accounts.set(user, true)
            sign_in(user)
        }
        on add(req: Request, text: String) [POST "/notes", user] {
            require accounts.has(req.user) else 403 "no account"
            notes.set(next_id(), text)
        }
    }
    test "a note" { accounts.set("ann", true)  as_user("ann")  add("hello") }
    test "an account" { sign_up("world") }"""
    search = search_of(text, [], SearchBudget(is_short=True))
    assert search.first_rounds() == {"r"}
    trace = finding_of(search.last_rounds(PriorResults())).trace
    assert [step.handler for step in trace] == ["sign_up", "add"]


def test_a_violation_is_announced_before_its_round_ends():
    rules = f'{RULE}  rule "true" for line in lines {{ line.ordered > 0 }}'
    work = []
    search = RuleSearch(
        load_program(shop(JOINING, rules=rules)),
        Manifest(),
        SearchBudget(is_short=True),
        lambda _: work.append(search._explorer.world.meter.work),
    )
    search.first_rounds()
    assert work[0] < search._explorer.world.meter.work / 2


def test_a_trace_is_reported_as_it_is_once_minimizing_has_no_time(monkeypatch):
    monkeypatch.setattr(SearchBudget, "for_minimizing", 0)
    replays, adopt = [], Minimizer._adopt
    monkeypatch.setattr(Minimizer, "_adopt", lambda *args: replays.append(args) or adopt(*args))
    search = search_of(shop(JOINING), [])
    assert search.first_rounds() == {"r"}
    assert len(replays) == 2  # the trace itself, and the renaming that is then left out


@pytest.mark.parametrize(
    ("setup", "idle"),
    [(FIXTURE, ["Shop.enrol"]), ("", ["Shop.cancel", "Shop.enrol", "Shop.order", "Shop.receive"])],
)
def test_the_report_names_the_handlers_that_have_never_committed(setup, idle, soma_on):
    unprovable = 'rule "r" for line in lines { sha256("{line.ordered}") != "" }'
    text, manifest = shop(setup, 0, unprovable), '[package]\nname = "shop"\n'
    rule = json.loads(soma_on(text, "verify", "--json", manifest=manifest).out)["rules"][0]
    assert (rule["committed_handlers"], rule["never_committed"]) == (5 - len(idle), idle)
    note = f"committed {5 - len(idle)} of 5 writing handlers; write a test that reaches {idle[0]}"
    for options in ((), ("--full",)):
        done = soma_on(text, "verify", *options)
        assert note in " ".join(f"{done.out} {done.err}".split())
