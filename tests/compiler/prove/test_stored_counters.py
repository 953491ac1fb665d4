"""A limit that handlers keep through a stored counter is proved without a further rule."""

import json

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover.goals.program_proofs import ProgramProofs
from somac.verify.prover.goals.prover import Prover
from somart.core.rules.formulas import MISSING, FormulaEvaluator

pytestmark = pytest.mark.slow

PROGRAM = """cell type Event { id: Int, places: Int, left: Int, booked: Int = 0 }
cell type Ticket { id: Int, event: Int, user: String, seats: Int, void: Bool = false }
cell Events [user] {
    memory {
        events: Map<Int, Event> [persistent]
        tickets: Map<%(key_type)s, Ticket> [persistent%(reference)s]
        %(slot)s
    }
    rule "r" [scan] %(rule)s
    on announce(places: Int [ge(1)]) [POST "/events"] {
        let id = next_id()
        events.set(id, { id, places, left: places })
        %(start)s
    }
    on book(req: Request, event: Int, seats: Int [ge(1)]) [POST "/tickets"] {
        let e = events[event] ?? fail(404, "no such event")
        let id = next_id()
        let user = req.user
        require %(guard)s else 409 "sold out"
        tickets.set(%(key)s, { id, event, user, seats })
        _adjust(e, user, %(taken)s)
    }
    on give_back(id: Int, event: Int, user: String) [POST "/returns"] {
        let t = tickets[%(key)s] ?? fail(404, "no such ticket")
        let e = events[t.event] ?? fail(404, "no such event")
        %(removal)s
        _adjust(e, t.user, -%(returned)s)
    }
    on _adjust(e: Event, user: String, by: Int) { %(adjust)s }
    %(more)s
}"""
LIMIT = "for e in events { (tickets.values |> filter(t => t.event == e.id) |> %s) <= e.places }"
PLAIN = {
    "key_type": "Int",
    "key": "id",
    "reference": "",
    "slot": "",
    "start": "",
    "rule": LIMIT % "len()",
    "guard": "e.booked < e.places",
    "taken": "1",
    "returned": "1",
    "removal": "tickets.delete(id)",
    "adjust": "events.set(e.id, { ...e, booked: e.booked + by })",
    "more": "",
}
VOIDING = 'require !t.void else 409 "void"  tickets.set(id, { ...t, void: true })'
QUANTITIES = {"guard": "e.booked + seats <= e.places", "taken": "seats", "returned": "t.seats"}
SLOT = {
    "slot": "sold: Map<Int, Int> [persistent]",
    "guard": "(sold[event] ?? 0) < e.places",
    "adjust": "sold.set(e.id, (sold[e.id] ?? 0) + by)",
}
CASCADE = {
    "reference": ", references(event -> events, cascade)",
    "more": "on call_off(id: Int) { events.delete(id) }",
}
VARIANTS = {
    "field": {},
    "places left": {
        "guard": "e.left > 0",
        "adjust": "events.set(e.id, { ...e, left: e.left - by })",
    },
    "clamped": {"adjust": "events.set(e.id, { ...e, booked: max(0, e.booked + by) })"},
    "slot": SLOT,
    "slot of places left": {
        **SLOT,
        "start": "sold.set(id, places)",
        "guard": "(sold[event] ?? 0) > 0",
        "adjust": "sold.set(e.id, (sold[e.id] ?? 0) - by)",
    },
    "slot with tuple keys": {
        "slot": "sold: Map<(Int, String), Int> [persistent]",
        "rule": "for a in tickets {"
        " (tickets.values |> count(t => t.event == a.event && t.user == a.user)) <= 4 }",
        "guard": "(sold[(event, user)] ?? 0) < 4",
        "adjust": "sold.set((e.id, user), (sold[(e.id, user)] ?? 0) + by)",
    },
    "literal key": {
        "slot": "sold: Map<String, Int> [persistent]",
        "rule": "len(tickets.values) <= 50",
        "guard": '(sold["all"] ?? 0) < 50',
        "adjust": 'sold.set("all", (sold["all"] ?? 0) + by)',
    },
    "status": {"rule": LIMIT % "count(t => !t.void)", "removal": VOIDING},
    "unstated status": {"rule": "for e in events { e.booked >= 0 }", "removal": VOIDING},
    "state": {
        "rule": LIMIT % 'count(t => get_status(t.id) != "returned")',
        "removal": 'transition(id, "returned")',
        "more": "state ticket { initial: valid  valid -> returned }",
    },
    "later states": {
        "rule": LIMIT % 'count(t => get_status(t.id) == "paid")',
        "taken": "0",
        "removal": 'transition(id, "returned")',
        "more": """state ticket { initial: held  held -> paid  paid -> lost  lost -> returned }
        on lose(id: Int) { transition(id, "lost") }
        on pay(id: Int) {
            let t = tickets[id] ?? fail(404, "no such ticket")
            let e = events[t.event] ?? fail(404, "no such event")
            require e.booked < e.places else 409 "sold out"
            transition(id, "paid")
            _adjust(e, t.user, 1)
        }""",
    },
    "overwritten row": {
        "key_type": "(Int, String)",
        "key": "(event, user)",
        "rule": "for e in events where e.left == 0 { tickets.values |> any(t => t.event == e.id) }",
        "guard": "true",
        "removal": 'fail(409, "no returns")',
        "adjust": "events.set(e.id, { ...e, left: 0 })",
    },
    "quantities": {**QUANTITIES, "rule": LIMIT % 'sum_by("seats")'},
    "guarded deletion": {
        **QUANTITIES,
        "rule": "for t in tickets { events.has(t.event) }",
        "more": "on call_off(id: Int) { if events[id]?.booked == 0 { events.delete(id) } }",
    },
    "tuple keys": {
        "key_type": "(Int, String)",
        "key": "(event, user)",
        "guard": "e.booked < e.places && !tickets.has((event, user))",
        "removal": "tickets.delete((event, user))",
    },
    "cascade": CASCADE,
    "cascade that leaves the counter": SLOT | CASCADE,
    "policy": {
        "more": """policy "own" for t in tickets { t.user == caller.user }
            policy "all" [any_caller] for e in events { true }"""
    },
    "upper bound": {"more": "on lose(id: Int) { tickets.delete(id) }"},
    "reset": {
        "more": """on reset(id: Int) {
            let e = events[id] ?? fail(404, "no such event")
            for t in tickets.values |> filter(t => t.event == id) { tickets.delete(t.id) }
            events.set(id, { ...e, booked: 0 })
        }"""
    },
    "sweep": {
        "more": """on ban(user: String) {
            for t in tickets.values |> filter(t => t.user == user) { give_back(t.id, 0, user) }
        }"""
    },
}
FAULTS = {
    "returns too much": {"returned": "2"},
    "keeps the ticket": {**SLOT, "removal": ""},
    "right counter, wrong guard": {"guard": "e.booked <= e.places"},
    "voids twice": {**VARIANTS["status"], "removal": "tickets.set(id, { ...t, void: true })"},
}


@pytest.fixture(autouse=True)
def no_later_stages(monkeypatch):
    """They would take most of the time for a false rule."""
    for stage in ("_search", "_with_hint"):
        monkeypatch.setattr(Prover, stage, lambda prover, prop, _: prover._open[prop])


def proof_of(changes, minimizes=False):
    program = load_text(PROGRAM % (PLAIN | changes)).program
    errors = [x for x in check(program, Manifest()) if x.severity is Severity.ERROR]
    assert not [x.message for x in errors if x.code != "E650"]  # one fault overwrites a row
    proofs = ProgramProofs(program, Manifest(), None)
    return proofs.prove(required=(), minimizes=minimizes)["r"]


@pytest.mark.parametrize("name", VARIANTS)
def test_a_rule_follows_from_a_counter(name):
    assert proof_of(VARIANTS[name]).obstacle is None


@pytest.mark.parametrize("name", FAULTS)
def test_a_fault_gets_no_proof(name):
    assert not proof_of(FAULTS[name]).proved


class Rows(dict):
    def get(self, key):
        return super().get(key, MISSING)

    def rows(self):
        return iter(self.items())


def test_stored_data_is_validated_against_the_lemma():
    lemmas = json.loads(proof_of({}, minimizes=True).facts)["lemmas"]
    [formula] = [formula for text, formula in lemmas if "count(" in text]
    for booked in (0, 1, 2):
        tables = {"events": Rows({"7": {"booked": booked}}), "tickets": Rows({"8": {"event": 7}})}
        assert FormulaEvaluator(tables).value(formula, {"_id": "7"}) == (booked == 1)
