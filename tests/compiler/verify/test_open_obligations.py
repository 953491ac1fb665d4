"""Nothing is proved while a hidden row may decide a check, even if no calls show it."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.verify.scheduler import policy_verification
from somac.verify.search import SearchBudget
from somac.verify.search.access_search import AccessResults
from tests.compiler.verify.verify_programs import manifest_of
from tests.support.policy_verdicts import policy_verdicts

pytestmark = pytest.mark.slow

OFFICE = """cell type Booking { desk: Int, user: String }
cell Office [user] {
    memory { bookings: Map<Int, Booking> [persistent] }
    policy "private" for b in bookings { b.user == caller.user || contains(caller.roles, "admin") }
    on book(req: Request, desk: Int) [POST "/bookings" NOTES] {
        BODY
        bookings.set(next_id(), { desk, user: req.user })
    }
    MORE
}"""
IS_FREE = 'require !(bookings.values |> any(b => b.desk == desk)) else 409 "taken"'
QUOTA = 'require bookings.len < 3 else 409 "too many"'
DESK_IS_FREE = 'require b.desk != desk else "taken"'
IS_ADMIN = 'contains(req.roles, "admin")'
FIRST_LINE = 6
ALSO_VERIFIED = {"W129", "W134", "E611", "E613"}
"""The errors for the plain forms of faults that the verifier must find by itself too."""


def office(body, notes="", more=""):
    return OFFICE.replace("BODY", body).replace("NOTES", notes).replace("MORE", more)


def diagnostics_of(source):
    loaded = load_text(source, "app.cell")
    assert loaded.program, loaded.diagnostics
    return loaded.program, check(loaded.program, manifest_of(""))


def verdicts_of(source):
    program, diagnostics = diagnostics_of(source)
    errors = [x for x in diagnostics if x.severity is Severity.ERROR]
    assert not [x.message for x in errors if x.code not in ALSO_VERIFIED]
    return policy_verdicts(program, manifest_of(""), SearchBudget(0.1))


@pytest.fixture
def no_search(monkeypatch):
    monkeypatch.setattr(policy_verification, "find_faults", lambda *_: AccessResults([], []))


def warned_lines(verdicts):
    findings = (*(finding for finding, _ in verdicts.results), *verdicts.warnings)
    return [finding.location.line for finding in findings if finding.status != "pass"]


@pytest.mark.parametrize(
    "body",
    [
        IS_FREE,
        QUOTA,
        "if bookings.values |> any(b => b.desk == desk) { return }",
        'for b in bookings.values { require b.desk != desk else 409 "taken" }',
    ],
)
def test_an_open_query_gets_a_warning_without_calls(no_search, body):
    verdicts = verdicts_of(office(body))
    [(finding, proof)] = verdicts.results
    assert (finding.proved, set(warned_lines(verdicts))) == ("", {FIRST_LINE})
    assert "[per_user]" in dict(finding.remarks)["fix"]
    assert proof.proved  # so `[proved]` accepts it
    assert not finding.fails_strict


def test_an_open_query_fails_if_the_search_finds_calls():
    [(finding, _)] = verdicts_of(office(IS_FREE)).results
    assert (finding.verdict, finding.location.line) == ("violated", FIRST_LINE)
    assert len(finding.calls) >= 2


def test_each_open_query_has_its_own_warning(no_search):
    verdicts = verdicts_of(office(f"{IS_FREE}\n{QUOTA}"))
    assert warned_lines(verdicts) == [FIRST_LINE, FIRST_LINE + 1]


@pytest.mark.parametrize(
    "source",
    [
        office(QUOTA, ", per_user"),
        office("_limit()", more=f"on _limit() [per_user] {{ {QUOTA} }}"),
        office("_limit()", ", per_user", f"on _limit() {{ {QUOTA} }}"),
        office(IS_FREE, ", role(admin)"),
        office(f"for b in bookings.values |> filter(b => {IS_ADMIN}) {{ {DESK_IS_FREE} }}"),
    ],
    ids=["handler", "helper", "caller of a helper", "sees all rows", "loop"],
)
def test_an_accepted_or_closed_query_is_proved(source):
    verdicts = verdicts_of(source)
    assert verdicts.results[0][0].proved
    assert warned_lines(verdicts) == []


def test_the_guard_of_an_action_on_each_item_is_no_open_query(no_search):
    drop = 'on _drop(id: Int) { require id > 1 else 409 "fixed"\n bookings.delete(id) }'
    assert warned_lines(verdicts_of(office("for k in bookings.keys { _drop(k) }", more=drop))) == []


def test_an_annotated_helper_accepts_only_its_own_check(no_search):
    source = office(f"_limit()\n{IS_FREE}", more=f"on _limit() [per_user] {{ {QUOTA} }}")
    assert warned_lines(verdicts_of(source)) == [FIRST_LINE + 1]


def test_the_annotation_accepts_a_lookup_only_if_the_caller_has_own_rows(no_search):
    source = office(f'{QUOTA}\nrequire !bookings.has(desk) else 409 "taken"', ", per_user")
    assert verdicts_of(source).results[0][0].proved
    owners_write = "[write] for b in bookings { b.user == caller.user }"
    admins_read = 'policy "admins" [read] for b in bookings {'
    source = source.replace(
        "for b in bookings { b.user == caller.user ||", f"{owners_write}\n{admins_read}"
    )
    for_admins, diagnostics = diagnostics_of(source)
    assert "A107" in {diagnostic.code for diagnostic in diagnostics}
    verdicts = policy_verdicts(for_admins, manifest_of(""), SearchBudget(0.1))
    assert verdicts.results[0][0].proved == ""


def test_an_annotation_that_accepts_nothing_is_reported():
    _, diagnostics = diagnostics_of(office("", ", per_user"))
    assert ["has no effect" in x.message for x in diagnostics if x.code == "A107"] == [True]


SHOP = """cell type Hold { reason: String, days: Int }
cell type Parcel { user: String, is_held: Bool }
cell Shop [user] {
    memory {
        holds: Map<String, Hold> [persistent]
        parcels: Map<String, Int> [persistent, public]
    }
    policy "staff" for h in holds { contains(caller.roles, "staff") }
    on hold(user: String, hold: Hold) [PUT "/holds/{user}", role(staff)] { holds.set(user, hold) }
    on order(user: String, others: List<String>) [POST "/orders"] { BODY }
    on ship(user: String, note: Any) { if note == false { parcels.set(user, 1) } }
    MORE
}"""
ORDER_LINE = 10
SHIP = "if !is_held { parcels.set(id, 1) }"
FOUND = 'holds[user] ?? fail(404, "none")'


def shop(body, more=""):
    return SHOP.replace("BODY", body).replace("MORE", more)


@pytest.mark.parametrize(
    "body",
    [
        "later ship(user, holds.has(user)) [caller]",
        "later ship(user, holds[user]?.days ?? 0) [caller]",
        "later ship(user, Parcel { user, is_held: holds.has(user) }) [caller]",
        "later ship(user, [{ held: holds.has(user) }]) [caller]",
        "later ship(user, holds.keys) [caller]",
        "later ship(user, to_json(holds.values)) [caller]",
        "for other in others { later ship(other, holds.has(other)) [caller] }",
        "let held = false  for k in holds.keys { if k == user { held = true } }"
        "  later ship(user, held) [caller]",
    ],
)
def test_an_argument_that_hidden_rows_change_has_no_proof(no_search, body):
    [(finding, _)] = verdicts_of(shop(body)).results
    assert finding.proved == ""
    assert f"app.cell:{ORDER_LINE}" in dict(finding.remarks)["hint"]


@pytest.mark.parametrize(
    ("body", "more"),
    [
        (
            "flow(user, holds.has(user))",
            f"workflow flow(id: String, is_held: Bool) [public] {{ step a: sleep 1h\n {SHIP} }}",
        ),
        (
            "flow(user)",
            "workflow flow(id: String) [public] { step a: sleep 1h\n let is_held = holds.has(id)\n"
            f" step b: sleep 1h\n {SHIP} }}",
        ),
        (
            "flow(user)",
            "workflow flow(id: String) [public] { step a: ship(id, holds.has(id)) }",
        ),
        (
            "emit ordered(user, holds.has(user))",
            "} cell Depot { memory { parcels: Map<String, Int> [persistent, public] }\n"
            f"on ordered(id: String, is_held: Bool) {{ {SHIP} }}",
        ),
        (
            "later look(user) [caller]",
            "on look(id: String) -> Bool [outside] { holds.has(id) }\n"
            f"on look_done(id: String, is_held: Bool) {{ {SHIP} }}",
        ),
    ],
    ids=["run", "variable", "step", "event", "result"],
)
def test_a_value_is_followed_into_other_code(no_search, body, more):
    assert verdicts_of(shop(body, more)).results[0][0].proved == ""


@pytest.mark.parametrize(
    "body",
    [
        f"let hold = {FOUND}  later ship(hold.reason, hold) [caller]",
        f"later ship(user, to_json({FOUND})) [caller]",
        "let hold = holds[user]  if hold == () { return }"
        "  for k in others { later ship(k, hold) [caller] }",
        "for k in holds.keys { later ship(k, holds[k]?.days) [caller] }",
        'let hold = (holds.values |> find(h => h.days == 1)) ?? fail(404, "none")'
        "  later ship(user, hold.reason) [caller]",
    ],
)
def test_the_fields_of_a_row_that_the_call_needs_may_be_passed(no_search, body):
    assert verdicts_of(shop(body)).results[0][0].proved
