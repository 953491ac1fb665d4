"""Cheap facts, typed keys, rules about changes, vacuity, budgets and hints."""

import json
import os

import pytest

from somac.cli.pipeline.compile_pipeline import read
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.model_checker.logic.model_cache import ModelCache
from somac.verify.prover import prove
from somac.verify.prover.goals import prover
from somac.verify.prover.goals.program_proofs import ProgramProofs
from somac.verify.prover.invariants.induction import Induction
from somac.verify.prover.smt import workers
from somac.verify.prover.smt.solver import Solver, SolverError
from tests.compiler.prove.real_node import RealNode
from tests.support.paths import ROOT
from tests.support.programs import load_program

pytestmark = pytest.mark.slow

PROGRAM = """cell type Row { id: String, n: Int, status: String }
cell Random {
    memory { r: Map<String, Row> [persistent]  n: Map<String, Int> [persistent] }
    on add(id: String) { require !r.has(id) else "no"  r.set(id, { id, n: 1, status: "open" }) }
    %s
}"""
POSITIVE = 'rule "r" for x in n { x >= 0 } '
CLOSE = 'on close(id: String) { r.set(id, { ...r[id], status: "cancelled" }) } '
COPY = "on copy(id: String) { n.set(id, m[id] ?? 0) } "
TUPLES = "memory { t: Map<(String, Int), Bool> [persistent%s] } "
LIKE = 'on like(id: String, k: Int) { require r.has(id) else "no"  t.set((id, k), true) } '


def program_of(body):
    return load_program(PROGRAM % body)


def proof_of(body, cache=None):
    return prove(program_of(body), Manifest(), cache)["r"]


# Each program is correct with the first text in place of `§`, and wrong with the second.
PAIRS = {
    "a slot without a writer": (
        POSITIVE + COPY + "memory { m: Map<String, Int §> [persistent] }",
        "[ge(0)]",
        "",
    ),
    "a slot that handlers only update": (
        POSITIVE + COPY + "memory { m: Map<String, Int> [persistent] }"
        'on f(id: String) { require §m.has(id) else "no"  m.set(id, 1) }',
        "!",
        "",
    ),
    "a slot that a migration fills": (
        POSITIVE + COPY + "memory { m: Map<String, Int> [persistent] } on f() { m.set(1, 1) } §",
        "",
        "migrate 1 { convert r(x: Row) into m { -1 } }",
    ),
    "an import obeys enforced rules": (
        POSITIVE
        + COPY
        + 'memory { m: Map<String, Int> [persistent] } rule "m" § (m[_id] ?? 0) >= 0',
        "[enforced]",
        "",
    ),
    "UUIDs are new": (
        'rule "r" for x in n { x == 1 } on f() { let k = "a{§}"  n.set(k, (n[k] ?? 0) + 1) }',
        "uuid()",
        "idiv(now_ms(), 1000)",
    ),
    "reformatted UUIDs are new": (
        'rule "r" for x in n { x == 1 } on f() { let u = uuid()'
        '  let k = "a" + uppercase(replace(u, §, ""))  n.set(k, (n[k] ?? 0) + 1) }',
        '"-"',
        "u",
    ),
    "a spread of an item keeps other fields": (
        POSITIVE + "on f(rows: List<Row>) { for row in rows { let x = { §: 1, ...row }"
        '  n.set("a", x.§ ?? -1) } }',
        "extra",
        "n",
    ),
    "a new id does not overwrite": (
        'rule "r" for old -> new in n { old == () } on f() { n.set(§, 1) }'
        "on g(id: String) { if !n.has(id) { n.set(id, 2) } }",
        "next_id()",
        "idiv(now_ms(), 1000)",
    ),
    "a range of tuple keys": (
        TUPLES % "" + LIKE + 'rule "r" t.keys |> all(k => r.has(k[0])) on f(id: String) { '
        "for k in t.keys |> filter(k => k[0] == id §) { t.delete(k) }  r.delete(id) }",
        "",
        "&& k[1] > 0",
    ),
    "a foreign key": (
        TUPLES % "§" + POSITIVE + "on f(id: String) { t.set((id, 1), true) }"
        "on g(id: String) { n.set(id, if t.has((id, 1)) && !r.has(id) { -1 } else { 1 }) }",
        ", references(_key[0] -> r)",
        "",
    ),
    "unique": (
        POSITIVE + "memory { u: Map<String, Map> [persistent, §(mail)] }"
        "on f(id: String, mail: String) { u.set(id, { mail }) } on g(a: String, b: String) {"
        " n.set(a, if a != b && u[a].mail == u[b].mail { -1 } else { 1 }) }",
        "unique",
        "indexed",
    ),
    "a rounded share": (
        'memory { d: Map<String, Decimal> } rule "r" for x in d { x >= 0 } on f(x: Decimal) {'
        ' require x > 0 else "no"  let net = §  d.set(1, net - decimal(net * 90 / 100, 2)) }',
        "decimal(x, 2)",
        "x",
    ),
    "the caller": (
        POSITIVE + "on f(req: Request) [§] { n.set(1, if req.user == () { -1 } else { 1 }) }",
        "user",
        "public",
    ),
    "a change in a loop": (
        'rule "r" for old -> new in r where old != () && old.status == "done" {'
        " new != () && new.n == old.n && new.status == old.status }"
        "on f(ids: List<String>) { for id in ids { § "
        ' r.set(r[id].id, { ...r[id], n: r[id].n + 1, status: "done" }) } }',
        'require r[id].status == "open" else "no"',
        "",
    ),
    "changes add up within a batch": (
        'rule "r" for old -> new in n { new § (old ?? 0) + 1 }'
        "on f(ids: List<String>) { each 5 id in ids { n.set(id, (n[id] ?? 0) + 1) } }",
        ">=",
        "==",
    ),
    "a field that a loop never changes": (
        POSITIVE + "on f(id: String, ids: List<String>) { let before = r[id].n "
        "for k in ids { r.set(k, { ...r[k], § }) }  n.set(id, r[id].n - before) }"
        "on g(id: String, x: Int) { r.set(id, { ...r[id], n: x }) }",
        'status: "seen"',
        "n: 0",
    ),
}


@pytest.mark.parametrize("name", PAIRS)
def test_only_the_correct_program_is_proved(name):
    body, right, wrong = PAIRS[name]
    proof = proof_of(body.replace("§", right))
    assert (proof.obstacle, proof.vacuous) == (None, "")
    assert not proof_of(body.replace("§", wrong)).proved


@pytest.mark.parametrize(
    ("rule", "said"),
    [
        ('for x in r where x.status == "canceled" { x.n == 0 }', 'mean "cancelled"?'),
        ('(r.values |> count(x => x.status == "OPEN")) <= 1', 'mean "open"?'),
        ('for a -> b in r where a != () && a.status == "canceled" { a == b }', '"cancelled"?'),
        ('for x in r where x.n < 0 { x.status == "open" }', "always holds"),
        ("log.values |> all(x => x > 0)", "`log.list`"),
        ('for x in r { x.status != "lost" }', ""),
        ('for x in r { x.status == "open" || x.status == "cancelled" || x.status == "lost" }', ""),
        ('for x in r where x.status == "cancelled" { x.n == 1 }', ""),
    ],
)
def test_a_condition_that_never_applies_is_reported(rule, said):
    log = "memory { log: Map<String, Int> [persistent] } on f(x: Int) { log.append(x) }"
    proof = proof_of(f'{CLOSE} {log} rule "r" {rule}')
    assert proof.proved
    assert said in proof.vacuous if said else not proof.vacuous


@pytest.mark.parametrize("item", ["1", "x"])
def test_a_rule_sees_the_values_of_a_list_slot(item):
    log = f"memory {{ log: List<Int> [persistent] }} on f(x: Int) {{ log.append({item}) }}"
    assert proof_of(f'{log} rule "r" log.values |> all(x => x > 0)').proved == (item == "1")


@pytest.mark.parametrize(("field", "holds"), [("x", False), ("y", True)])
def test_a_field_that_a_conversion_fills_with_null_overrides_in_a_spread(field, holds):
    body = """on f(row: Row) { _g(row) }
        on _g(wide: Wide) { let both = { x: 1, ...wide }  n.set("k", both.x ?? -1) }"""
    text = f"cell type Wide {{ ...Row, {field}: Int? }}" + PROGRAM % (POSITIVE + body)
    assert prove(load_text(text).program, Manifest())["r"].proved == holds


def test_the_cache_covers_what_a_start_hook_reads():
    body = 'memory { m: Map<String, Int> } rule "r" (m[_id] ?? 0) >= 0 '
    body += "on init() { m.set(1, n[1] ?? 0) } on f(x: Int) { n.set(1, %s) }"
    cache = ModelCache()
    assert [proof_of(body % value, cache).proved for value in ("1", "x")] == [True, False]


@pytest.mark.parametrize("added", ["", 'rule "e" [enforced] for x in n { x < 9 }'])
def test_an_enforced_rule_does_not_cost_a_proof_that_relies_on_the_start_hook(added):
    body = 'rule "r" n.has("a") on init() { n.set("a", 1) } on f(x: Int) { n.set("b", x) } '
    assert proof_of(body + added).proved


def test_a_hint_has_the_write_its_rows_and_a_rule_that_completes_the_proof():
    body = f"""{POSITIVE} on put(id: String, x: Int) {{ r.set(id, {{ ...r[id], n: x }}) }}
        on copy(id: String) {{
            require r.has("other") else "no"
            n.set(id, r[id].n)
        }} """
    hint = proof_of(body).obstacle
    assert (hint.handler, hint.span.line) == ("copy", 8)
    assert proof_of(body + 'rule "n" [enforced] for row in r { row.n >= 0 }').proved


def test_a_solver_error_costs_only_one_rule_and_results_arrive_at_once(monkeypatch):
    def load(self, script, *args, original=Solver.load):
        if any(term.data == 77 for term in script.terms):
            assert [proof.name for proof in seen] == ["r"]
            raise SolverError("the solver gave up")
        original(self, script, *args)

    monkeypatch.setattr(Solver, "load", load)
    seen = []
    body = POSITIVE + 'rule "s" for x in r { x.n < 77 } on f() { n.set(1, 1) }'
    found = prove(program_of(body), Manifest(), on_proof=seen.append)
    assert (found["r"].proved, found["s"].obstacle.kind) == (True, "limit")
    assert seen == list(found.values())


@pytest.fixture
def two_cores(monkeypatch):
    monkeypatch.setattr(workers.threading, "active_count", lambda: 1)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0, 1})


@pytest.mark.usefixtures("two_cores")
def test_workers_give_the_same_results_and_a_crash_costs_one(monkeypatch):
    body = POSITIVE + 'rule "s" for x in n { x < 1 } on f(id: String) { n.set(id, r[id].n) }'
    alone = prove(program_of(body), Manifest())
    monkeypatch.setattr(prover, "PARALLEL_DUTIES", 0)
    assert repr(prove(program_of(body), Manifest())) == repr(alone)
    parent = os.getpid()
    found = workers.in_parallel(
        lambda x: x or os.getpid() == parent or os._exit(1), [1, 0, 2], "lost"
    )
    assert dict(found) == {1: 1, 0: "lost", 2: 2}


def test_cheap_facts_are_validated_against_stored_rows():
    body = TUPLES % "" + POSITIVE + LIKE
    body += "on g(id: String) { n.set(id, if t.has((id, 1)) && !r.has(id) { -1 } else { 1 }) }"
    facts = proof_of(body).facts
    assert [text for text, _ in json.loads(facts)["lemmas"]] == ["!t.has(_id) || r.has(_id[0])"]
    node = RealNode(program_of(body + 'on orphan() { t.set(("a", 1), true) }'))
    node.start()
    node.call("orphan", {})
    before = node.satisfies(facts)
    node.call("add", {"id": "a"})
    assert (before, node.satisfies(facts)) == (False, True)
    node.close()


@pytest.mark.parametrize(
    "folder",
    [
        "bench/proofs/ledger",
        "bench/proofs/rooms",
        "bench/proofs/billing",
        "bench/proofs/giftcards",
        pytest.param("bench/proofs/rentals", marks=pytest.mark.soak),
        pytest.param("examples/conduit", marks=pytest.mark.soak),
    ],
)
def test_all_rules_of_the_benchmark_are_proved(folder):
    unit = read(str(ROOT / folder / "main.cell"))
    proofs = prove(unit.program, unit.manifest).values()
    assert len(proofs) >= 5
    assert [proof for proof in proofs if proof.obstacle or proof.vacuous] == []


def test_the_step_that_refuted_an_enforced_rule_is_tried_first(monkeypatch):
    rule = 'rule "r" [enforced] for x in n { x >= 0 } '
    writers = "on reset(id: String) { n.set(id, 0) } on put(id: String, x: Int) { n.set(id, x) }"
    proofs, first_steps = ProgramProofs(program_of(rule + writers), Manifest(), None), []

    def recording(solver, duties, *rest):
        first_steps.append(duties[0][0].name)
        return Induction(solver, duties, *rest)

    monkeypatch.setattr(prover, "Induction", recording)
    monkeypatch.setattr(prover, "PARALLEL_DUTIES", 10**6)
    assert not proofs.prove(required=())["r"].proved
    assert first_steps[0] != "put"
    assert "put" in first_steps


def test_an_enforced_rule_gets_the_full_search_for_lemmas():
    """Without its proof, a longer search runs, whose warnings can fail `--strict`."""
    source = """cell type Band { low: Int, high: Int }
    cell Rates {
        memory {
            bands: Map<String, Band> [persistent]
            spreads: Map<String, Int> [persistent]
        }
        rule "r" [enforced] for spread in spreads { spread >= 0 }
        on quote(id: String, low: Int, high: Int) {
            require low <= high else 422 "empty band"
            bands.set(id, { low, high })
        }
        on widen(id: String) {
            let band = bands[id] ?? fail(404, "no band")
            spreads.set(id, (spreads[id] ?? 0) + band.high - band.low)
        }
    }"""
    program = load_text(source, "rates.cell").program
    assert ProgramProofs(program, Manifest(), None).prove(required=())["r"].proved
