"""A violation is reported only if an ordinary node shows it, and never hidden if one does."""

import pytest

from somac.verify.model_checker import verify
from somac.verify.scheduler.liveness_verdicts import with_liveness
from somac.verify.search import SearchBudget, explore, liveness_search
from somac.verify.search.model.access_model import AccessModel
from somac.verify.search.searches import search
from somart.core.protocols.capabilities import delivers
from tests.compiler.verify.verify_programs import manifest_of
from tests.support.policy_verdicts import policy_verdicts
from tests.support.programs import load_program

pytestmark = pytest.mark.slow

SLOT = "memory { n: Map<String, Int> [persistent] }"
MACHINE = "state m { initial: new  new -> open  open -> new  open -> done }"
UNCONFIRMED = "its calls do not show it on a node"
IN_ORDER = """rule "r" !n.has("second") || n.has("first")
    on go() { later _put("first") [LIMIT]  later _put("second") [LIMIT] }
    on _put(key: String) { n.set(key, 1) }"""


def program_of(body):
    return load_program(f"cell App {{\n{SLOT}\n{body}\n}}")


def finding(body, toml=""):
    budget = SearchBudget(0.1, 0, states=100)
    return explore(program_of(body), manifest_of(toml), budget).findings[0]


@pytest.mark.parametrize(
    ("limit", "status"), [("tries 1", "fail"), ("at_once 2", "fail"), ("at_once 1", "warning")]
)
def test_jobs_overtake_each_other_only_as_a_node_lets_them(limit, status):
    result = finding(IN_ORDER.replace("LIMIT", limit))
    assert (result.status, UNCONFIRMED in result.sentence) == (status, status == "warning")
    assert bool(result.trace) == (status == "fail")


def test_no_job_overtakes_a_retry():
    result = finding(
        """rule "r" n.len < 2  on go() { later _a() [by "k"]  later _b() [by "k"] }
        on _a() { require n.has("b") else 503 "not yet"  n.set("a", 1) }
        on _b() { n.set("b", 1) }"""
    )
    assert (result.status, UNCONFIRMED in result.sentence) == ("warning", True)


VIOLATED = {
    "of changes": (
        'rule "r" for old -> new in n { old == () }  on put(x: Int) { n.set("a", x) }',
        "",
    ),
    "of an id without rows": ('rule "r" n.has(_id)  on put(id: String) { n.set(id, 1) }', ""),
    "with a generated id": (
        """rule "r" n.values |> all(x => x < 2)
        on open() { try { fail(409, uuid()) }  n.set(uuid(), 1) }
        on add(id: String) { if n.has(id) { n.set(id, 2) } }""",
        "",
    ),
    "after the last attempt": (
        """rule "r" n.len == 0  on go() { later send() [tries 50] }
        on send() [outside] { 1 }  on send_failed(error: Map) { n.set("a", 1) }""",
        "",
    ),
    "under a rate limit": (
        """rule "r" n.len < 2  on go(id: String) { later _put(id) [rate 1 per 1h] }
        on _put(id: String) { n.set(id, 1) }""",
        "",
    ),
    "past an outside job that gives up": (
        """rule "r" !n.has("b") || n.has("a")  on go() { later a() [by "k"]  later _b() [by "k"] }
        on a() [outside] { 1 }  on a_done(result: Any) { n.set("a", 1) }
        on _b() { n.set("b", 1) }""",
        "",
    ),
    "once": (
        f"{MACHINE} on go(id: String, to: Bool) "
        '{ if to { transition(id, "open") } else { transition(id, "new") } }',
        '[verify]\nonce = ["new -> open"]',
    ),
    "at most one": (
        f'{MACHINE} on go(id: String) {{ transition(id, "open") }}',
        '[verify]\nat_most_one = ["open"]',
    ),
    "in the initial state": (
        f'{MACHINE} on go(id: String) {{ transition(id, "open") }}',
        '[verify]\nat_most_one = ["new"]',
    ),
}


@pytest.mark.parametrize("name", VIOLATED)
def test_a_node_shows_the_violation(name):
    result = finding(*VIOLATED[name])
    assert result.status == "fail", result.sentence


WALLETS = """memory { wallets: Map<String, Int> [persistent] }
    policy "own" for (key, w) in wallets { key == caller.user }
    rule "r" sum(wallets.values) == (n["total"] ?? 0)
    on top_up(req: Request) [POST "/", user] {
        wallets.set(req.user ?? "", (wallets[req.user ?? ""] ?? 0) + 1)
        n.set("total", (n["total"] ?? 0) + 1)
    }"""


def test_a_search_that_evaluates_a_rule_wrongly_reports_no_violation(monkeypatch):
    assert finding(WALLETS).status == "pass"
    monkeypatch.setattr(search, "call_as", lambda _caller, _cause, check: check())
    result = finding(WALLETS)
    assert (result.status, result.sentence[-19:]) == ("warning", "it holds after them")


def test_a_search_that_overlooks_a_timeout_reports_no_stuck_entity(monkeypatch):
    body = """state m { initial: new  new -> open  open -> done }
        on go(id: String) { transition(id, "open")  n.set(id, 0) }
        after 1min in open { if sha256(_id) != "" { transition(_id, "done") } }"""
    program, manifest = program_of(body), manifest_of('[verify]\neventually = ["done"]')
    monkeypatch.setattr(liveness_search.LivenessSearch, "_is_at_rest", lambda *_: True)

    def passes():
        report = with_liveness(verify([program], manifest, delivers), program, manifest)
        return all(verdict.passed for verdict in report.verdicts)

    assert passes()
    monkeypatch.setattr(liveness_search.LivenessSearch, "_is_confirmed", lambda *_: True)
    assert not passes()


def test_a_policy_fault_needs_the_same_outcomes_on_a_node(monkeypatch):
    body = """memory { bans: Map<String, Bool> [persistent] }
        policy "staff" for row in bans { contains(caller.roles, "staff") }
        on ban(name: String) [POST "/ban", role "staff"] { bans.set(name, true) }
        on post(req: Request) [POST "/post", user] {
            require !bans.has(req.user ?? "") else 403 "banned"
            n.set("posts", 1)
        }"""

    def verdict():
        [(result, _)] = policy_verdicts(program_of(body), manifest_of("")).results
        return result.verdict, UNCONFIRMED in result.sentence

    assert verdict() == ("violated", False)
    step = AccessModel.step

    def without_last_write(self, state, call):
        result = step(self, state, call)
        return result._replace(after=state) if self.world.work_log is not None else result

    monkeypatch.setattr(AccessModel, "step", without_last_write)
    assert verdict() == ("enforced", True)
