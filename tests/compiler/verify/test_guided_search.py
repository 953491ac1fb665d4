"""The guided search finds long counterexamples, and reports them without unnecessary steps."""

import pytest

from somac.frontend import nodes as n
from somac.frontend.program import sections
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.search import SearchBudget, explore
from somac.verify.search.model.slicing import Slicer
from somac.verify.search.searches.guided_search import GuidedSearch

CLINIC = """cell Clinic {
    memory {
        doctors: Map<String, Map> [persistent]
        patients: Map<String, Map> [persistent]
        visits: Map<String, Map> [persistent]
        bills: Map<String, Map> [persistent]
        notes: Map<String, String> [persistent]
    }
    state visit { initial: none  none -> booked -> seen -> billed -> paid -> disputed }
    rule "within the fee" !bills.has(_id) || bills.get(_id).credit <= bills.get(_id).fee
    on hire(doctor: String, fee: Int) {
        require fee > 0 && !doctors.has(doctor) else 409 "no"
        doctors.set(doctor, { fee: fee, hours: 0 })
    }
    on schedule(doctor: String, hours: Int) {
        require doctors.has(doctor) && hours >= 0 else 404 "no"
        doctors.set(doctor, { ...doctors.get(doctor), hours: hours })
    }
    on admit(patient: String) { patients.set(patient, { insured: false }) }
    on insure(patient: String, insured: Bool) {
        require patients.has(patient) else 404 "no"
        patients.set(patient, { insured: insured })
    }
    on book(patient: String, doctor: String) {
        require patients.get(patient).insured == true else 409 "no"
        require (doctors.get(doctor).hours ?? 0) > 0 else 409 "no"
        let id = "v{next_id()}"
        transition(id, "booked")
        visits.set(id, { fee: doctors.get(doctor).fee })
    }
    on see(id: String) { transition(id, "seen") }
    on bill(id: String) {
        transition(id, "billed")
        bills.set(id, { fee: visits.get(id).fee, credit: 0 })
    }
    on pay(id: String, amount: Int) {
        require amount == bills.get(id).fee else 402 "no"
        transition(id, "paid")
    }
    on credit(id: String, amount: Int) {
        let bill = bills.get(id)
        require get_status(id) == "paid" else 409 "no"
        require amount > 0 && bill.credit + amount <= bill.fee else 409 "no"
        bills.set(id, { ...bill, credit: bill.credit + amount })
    }
    on dispute(id: String) {
        transition(id, "disputed")
        let bill = bills.get(id)
        bills.set(id, { ...bill, credit: bill.credit + bill.fee })
    }
    on annotate(id: String, note: String) { notes.set(id, note) }
}"""


def first_finding(text, states=200):
    program = load_text(text).program
    return explore(program, Manifest(), SearchBudget(600, 0, states=states, depth=2)).findings[0]


@pytest.mark.slow
def test_a_bug_behind_ten_calls_is_found_and_minimized():
    found = first_finding(CLINIC, 20_000)
    handlers = [step.handler for step in found.trace]
    assert sorted(handlers[:4]) == ["admit", "hire", "insure", "schedule"]
    assert handlers[4:] == ["book", "see", "bill", "pay", "credit", "dispute"]
    assert found.trace[-2].args == ("v1", 1)


def test_the_search_is_reproducible():
    text = """cell Tally {
        memory { sums: Map<String, Int> [persistent] }
        rule "positive" (sums.get(_id) ?? 1) > 0
        on add(id: String, n: Int) { if n > 0 { sums.set(id, (sums.get(id) ?? 0) + n) } }
    }"""
    one, other = (first_finding(text, 30).sentence for _ in range(2))
    assert one == other
    assert "in samples of up to" in one


def test_a_slice_has_only_the_handlers_that_can_influence_the_rule():
    program = load_text(CLINIC).program
    [rule] = sections(program.cells[0], n.DataRule)
    found = Slicer(program).slice(rule)
    assert {name for _, name in found.writers} == {"bill", "credit", "dispute"}
    assert ("Clinic", "insure") in found.handlers
    assert ("Clinic", "annotate") not in found.handlers


@pytest.mark.slow
def test_two_handlers_are_each_repeated_beyond_a_limit():
    found = first_finding(
        """cell Ferry {
        memory { tickets: Map<String, Bool> [persistent]  aboard: Map<String, Bool> [persistent] }
        rule "six fit" aboard.len <= 6
        on sell(id: String) { if aboard.len < 6 { tickets.set(id, true) } }
        on board(id: String) { if tickets.delete(id) { aboard.set(id, true) } }
    }""",
        2_000,
    )
    assert (found.status, len(found.trace)) == ("fail", 14)


@pytest.mark.parametrize(
    ("condition", "argument"),
    [("len(word) == 11", "x" * 11), ("len(word) > 40", "x" * 41), ("lowercase(word) != word", "X")],
)
def test_strings_have_the_lengths_and_spellings_that_matter(condition, argument):
    found = first_finding(f"""cell Words {{
        memory {{ seen: Map<String, Bool> [persistent] }}
        rule "none" seen.len == 0
        on say(word: String) {{ if {condition} {{ seen.set("one", true) }} }}
    }}""")
    [step] = found.trace
    assert (len(step.args[0]), step.args[0].isupper()) == (len(argument), argument.isupper())


SAFE = """cell Safe {
    memory { coins: Map<String, Int> [persistent] }
    rule "no debt" (coins.get(_id) ?? 0) >= 0
    on open(id: String, word: String) {
        require slice(sha256(word), 0, 8) == "2cf24dba" else 403 "wrong"
        coins.set(id, 1)
        id
    }
    on take(id: String) { if coins.has(id) { coins.set(id, coins.get(id) - 1) } }
    on _plant(id: String) { coins.set(id, 0) }
}
"""
OPENS = """cell test Given {
    on opened() { %s  with_word("hello") }
    on with_word(word: String) { open("k", word) }
}
"""


@pytest.mark.parametrize(
    ("tests", "status"),
    [
        ("", "pass"),
        (
            'test "t" { let id = open("k", "hello")  advance_clock(1h)  assert coins[id] == 1 }',
            "fail",
        ),
        ('cell test T { test "t" { assert open("k", "hello") == "k" } }', "fail"),
        ('test "t" { _plant("k")  coins.set("m", 0)  take("k")  take("m") }', "fail"),
        (OPENS % "assert true", "pass"),
        (OPENS % "assert true" + 'test "t" { Given.opened() }', "fail"),
        (OPENS % "" + 'test "t" { opened() }', "fail"),
        (OPENS % "" + 'cell test T { test "t" { assert opened() != () } }', "fail"),
        ('cell test Given { on row() { _plant("k") } } test "t" { Given.row() }', "fail"),
        ('test "t" { coins.set("m", -1)  take("m") }', "pass"),
    ],
)
def test_the_calls_and_writes_of_tests_lead_to_starting_points(tests, status):
    assert first_finding(SAFE + tests, 100).status == status


BEHIND_A_PASSWORD = """cell Orders {
    memory { counts: Map<String, Int> [persistent] }
    rule "at most one" for n in counts { n <= 1 }
    on order(word: String, items: List<String>) {
        require sha256(word) == sha256("open" + "sesame") else 403 "no"
        ORDER
    }
    on _send(item: String) [outside] { http_request("POST", "https://mail.example") }
    on _send_failed(item: String, error: Map) { counts.set(item, 2) }
}
test "t" { order("opensesame", ["a"])  advance_clock(1s) }
"""


@pytest.mark.parametrize(
    "order",
    ["for item in items { counts.set(item, len(items)) }", "later _send(items[0])"],
    ids=["a repeated item", "a failed request"],
)
def test_the_steps_of_tests_are_varied_before_any_walk(order, monkeypatch):
    monkeypatch.setattr(GuidedSearch, "_run_turn", lambda search: search._model.props.clear())
    assert first_finding(BEHIND_A_PASSWORD.replace("ORDER", order), 100).status == "fail"


GROUPS = """cell type Member { group: Int, user: String, balance: Decimal }
cell type Invite { group: Int, email: String [email] }
cell Groups [user] {
    memory {
        groups: Map<Int, Int> [persistent]
        members: Map<(Int, String), Member> [persistent]
        invites: Map<UUID, Invite> [persistent]
    }
    rule "balances sum to zero" for g in groups {
        (members.values |> filter(m => m.group == g) |> sum_by("balance")) == 0
    }
    on create(req: Request) [POST "/groups"] {
        let id = next_id()
        groups.set(id, id)
        _join(id, req.user)
    }
    on invite(req: Request, id: Int, email: String [email]) [POST "/groups/{id}/invites"] {
        require members.has((id, req.user)) else 404 "no group"
        invites.set(uuid(), { group: id, email })
    }
    on accept(req: Request, token: UUID) [POST "/invites/{token}"] {
        let i = invites[token] ?? fail(404, "expired")
        require i.email == req.user else 403 "another address"
        invites.delete(token)
        if !members.has((i.group, req.user)) {
            _join(i.group, req.user)
        }
    }
    on add(req: Request, id: Int, amount: Decimal [gt(0)], among: List<String> [min_length(1)])
        [POST "/groups/{id}/expenses"] {
        require amount == decimal(amount, 2) else 422 "two places"
        let people = distinct(among)
        _book(id, req.user, amount)
        for user in people { _book(id, user, -decimal(amount / len(people), 2)) }
    }
    on _join(group: Int, user: String) {
        members.set((group, user), { group, user, balance: decimal(0) })
    }
    on _book(id: Int, user: String, amount: Decimal) {
        let m = members[(id, user)] ?? fail(409, "no member")
        members.set((id, user), { ...m, balance: m.balance + amount })
    }
}"""


@pytest.mark.slow
def test_a_rare_list_is_tried_with_amounts_that_round():
    steps = first_finding(GROUPS, 400).trace
    assert [step.handler for step in steps] == ["create", "invite", "accept", "add"]


VAULT = """cell Vault {
    memory { coins: Map<Int, Int> [persistent] }
    rule "no debt" for n in coins { n >= 0 }
    on login() [POST "/login"] { sign_in("ann") }
    on add() [POST "/safes"] { let id = next_id()  coins.set(id, 0)  return { id } }
    on take(req: Request, id: Int, word: String) [POST "/safes/{id}", user] {
        require slice(sha256(word), 0, 8) == "2cf24dba" && coins.has(id) else 403 "wrong"
        coins.set(id, -1)
    }
}
test "t" {
    %s
    assert send_request("GET", "/missing").status == 404
    let id = send_request("POST", "/safes").body.id
    send_request("POST", "/safes/{id}", { json: { word: "hel" + "lo" } })
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("login", "status"),
    [('as_user("ann")', "fail"), ('send_request("POST", "/login")', "fail"), ("", "pass")],
)
def test_the_accepted_requests_of_tests_lead_to_starting_points(login, status):
    assert first_finding(VAULT % login, 10).status == status
