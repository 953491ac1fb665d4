"""What the prover proves, and what it must not."""

import os
import subprocess
import sys
from textwrap import dedent

import pytest

from somac.cli.pipeline.compile_pipeline import read
from somac.manifest import Manifest
from somac.verify.model_checker.logic.model_cache import ModelCache
from somac.verify.prover import prove
from somac.verify.prover.invariants import induction
from somac.verify.prover.symbolic import assumptions
from tests.support.paths import TESTS
from tests.support.programs import load_program

RULES = TESTS / "compiler" / "verify" / "rules"
SLOTS = "memory { n: Map<String, Int> [persistent]  m: Map<String, Int> [persistent] }"
POSITIVE = 'rule "r" (n.get(_id) ?? 0) >= 0'


def program_of(body, before=""):
    return load_program(f"{before} cell C {{ {body} }}")


def proof_of(body, before=""):
    return prove(program_of(body, before), Manifest())["r"]


def proofs_of(path):
    unit = read(str(path))
    return prove(unit.program, unit.manifest)


# Each program is correct with the first text in place of `?`, and wrong with the second.
PAIRS = {
    "try rolls back": (
        f"{SLOTS} {POSITIVE} on f(id: String) {{ try {{ _g(id) }} }}"
        "on _g(id: String) { n.set(id, 0 - 1)  ? }",
        'require false else "no"',
        "()",
    ),
    "a state ends with its row": (
        "memory { n: Map<String, Int> } state s ? { initial: a  a -> b }"
        'rule "r" get_status(_id) == "a" || n.has(_id) on g(id: String) { n.delete(id) }'
        'on f(id: String) { n.set(id, 1)  transition(id, "b") }',
        "[rows(n)]",
        "",
    ),
    "a state expires with its row": (
        "memory { n: Map<String, Int> [ttl(1h)] } state s ? { initial: a  a -> b }"
        'rule "r" get_status(_id) == "a" || n.has(_id)'
        'on f(id: String) { n.set(id, 1)  transition(id, "b") }',
        "[rows(n)]",
        "",
    ),
    "a state without `rows` outlives a row": (
        "memory { n: Map<String, Int> [ttl(1h)] } memory { m: Map<String, Int> }"
        'state s ? { initial: a  a -> b } rule "r" !m.has(_id) || get_status(_id) == "b"'
        'on f(id: String) { n.set(id, 1)  m.set(id, 1)  transition(id, "b") }',
        "",
        "[rows(n)]",
    ),
    "an Int key is its String": (
        f'{SLOTS} rule "r" !n.has("7") on f(id: Int) {{ require id > ? else "no"  n.set(id, 1) }}',
        "7",
        "6",
    ),
    "the remainder has the sign of its left operand": (
        f"{SLOTS} {POSITIVE} on f(id: String, x: Int) {{ n.set(id, ? % 3) }}",
        "abs(x)",
        "x",
    ),
    "a rule must not fail": (
        f'{SLOTS} rule "r" ? on f(id: String) {{ n.set(id, 1) }}',
        "(n.get(_id) ?? 0) + 1 > 0",
        "n.get(_id) + 1 > 0",
    ),
    "decimals": (
        'memory { d: Map<String, Decimal> } rule "r" (d.get(_id) ?? 0) >= 0 on f(id: String, '
        'x: Decimal) { require x > decimal(?) else "no"  d.set(id, x - decimal(0.5)) }',
        "0.5",
        "0.49",
    ),
    "an invariant rejects writes": (
        f"memory {{ n: Map<String, Int> invariant (n.get(_key) ?? 0) >= ? }} {POSITIVE}"
        "on f(id: String, x: Int) { n.set(id, x) }",
        "0",
        "-1",
    ),
    "a unique field": (
        'memory { u: Map<String, Map> [?] } rule "r" (u.values |> count(e => e.mail == _id)) <= 1 '
        "on f(id: String, mail: String) { u.set(id, { mail: mail }) }",
        "unique(mail)",
        "indexed(mail)",
    ),
    "a unique field in any case": (
        'memory { u: Map<String, Map> [?] } rule "r" (u.values |> count(e => lowercase(e.mail) == '
        "_id)) <= 1 on f(id: String, mail: String) { u.set(id, { mail: mail }) }",
        "unique(lowercase(mail))",
        "unique(mail)",
    ),
    "a unique nested field": (
        'memory { u: Map<String, Map> [?] } rule "r" (u.values |> count(e => e.at.zip == _id)) <= 1'
        " on f(id: String, zip: String) { u.set(id, { at: { zip: zip } }) }",
        "unique(at.zip)",
        "unique(zip)",
    ),
    "guards and effects": (
        f'{SLOTS} {POSITIVE} on f(id: String) {{ transition(id, "b") }} state s {{ initial: a '
        "a -> b { guard { (n.get(_id) ?? 0) > ? } effect { n.set(_id, (n.get(_id) ?? 0) - 1) } } }"
        "on add(id: String) { n.set(id, 1) }",
        "0",
        "-1",
    ),
    "forget returns to the initial state": (
        f'{SLOTS} state s {{ initial: a  a -> b }} rule "r" !n.has(_id) || get_status(_id) == "b" '
        'on f(id: String) { transition(id, "b")  n.set(id, 1) } on g(id: String) { forget(id)  ? }',
        "n.delete(id)",
        "()",
    ),
    "rows expire": (
        "memory { n: Map<String, Int> [persistent]  m: Map<String, Int> [persistent, ttl(1s)] } "
        'rule "r" ? on f(id: String) { n.set(id, 1)  m.set(id, 1) }',
        "n.has(_id) || !m.has(_id)",
        "m.has(_id) || !n.has(_id)",
    ),
    "a restart loses volatile memory": (
        "memory { n: Map<String, Int> [persistent]  m: Map<String, Int> [?] } "
        'rule "r" m.has(_id) || !n.has(_id) on f(id: String) { n.set(id, 1)  m.set(id, 1) }',
        "persistent",
        "ephemeral",
    ),
    "init runs at each start": (
        f'{SLOTS} rule "r" (n.get("a") ?? 0) + (m.get("a") ?? 0) == 1 '
        'on init() { if ? { n.set("a", 1) } } on f() { n.set("a", 0)  m.set("a", 1) }',
        '!n.has("a")',
        "true",
    ),
    "the clock advances": (
        f'{SLOTS} rule "r" !n.has(_id) || n.get(_id) > ? '
        'on f(id: String, at: Int) { require at > 0 && at > now_ms() else "no"  n.set(id, at) }',
        "0",
        "idiv(now_ms(), 1000)",
    ),
    "a job keeps its arguments": (
        f"{SLOTS} {POSITIVE}"
        f' on f(id: String, x: Int) {{ require x >= ? else "no"  later _g(id, x) }}'
        "on _g(id: String, x: Int) { n.set(id, x) }",
        "0",
        "-1",
    ),
    "a job with each may run again": (
        f'{SLOTS} rule "r" (n.get(_id) ?? 0) <= 1 '
        'on f(id: String) { require !m.has(id) else "no"  m.set(id, 1)  later _g(id) }'
        "on _g(id: String) { n.set(id, (n.get(id) ?? 0) + 1)"
        '  ? x in [1] { require x == 1 else "no" } }',
        "for",
        "each 1",
    ),
    "a response is arbitrary": (
        f"{SLOTS} {POSITIVE} on f(id: String) {{ later g(id) }} on g(id: String) [outside] {{ 1 }}"
        "on g_done(id: String, response: Int) { n.set(id, ?) }",
        "1",
        "response",
    ),
    "a field of a response is the same twice": (
        f"{SLOTS} {POSITIVE} on f(id: String) {{ later g(id) }} on g(id: String) [outside] {{ 1 }}"
        'on g_done(id: String, r: Map) { require r.data.a > 0 else "no"  n.set(id, r.data.?) }',
        "a",
        "b",
    ),
    "ids are new": (
        f'{SLOTS} rule "r" (n.get(_id) ?? 0) <= 1 '
        'on f() { let id = "o-{?}"  n.set(id, (n.get(id) ?? 0) + 1) }',
        "next_id()",
        "random(100)",
    ),
    "a loop over an argument": (
        f"{SLOTS} {POSITIVE} on add(id: String) {{ n.set(id, 5) }} on f(ids: List<String>) {{ "
        'for id in ids { require (n.get(id) ?? 0) > ? else "no"'
        "  n.set(id, (n.get(id) ?? 0) - 1) } }",
        "0",
        "-1",
    ),
    "a loop over rows that hold their key": (
        f"{SLOTS} memory {{ u: Map<String, Map> [persistent] }} "
        'rule "r" !u.has(_id) || n.has(u.get(_id).by) '
        "on add(id: String, other: String, by: String) { n.set(by, 1)  u.set(id, { id: ?, by }) }"
        "on f(by: String) { n.delete(by) "
        "for row in u.values |> filter(e => e.by == by) { u.delete(row.id) } }",
        "id",
        "other",
    ),
    "an enforced rule is a lemma": (
        f'{SLOTS} {POSITIVE} rule "other" ? (m.get(_id) ?? 0) >= 0 '
        "on f(id: String) { n.set(id, m.get(id) ?? 0) } on g(x: Int) { m.set(1, x) }",
        "[enforced]",
        "",
    ),
    "an enforced rule holds only between transactions": (
        f'{SLOTS} {POSITIVE} rule "other" [enforced] (m.get(_id) ?? 0) >= 0 '
        'on g(x: Int) { m.set(1, x) } on f(ids: List<String>) { m.set("a", ?) '
        'for id in ids { n.set(id, m.get("a"))  m.set(id, 0) }  m.set("a", 0) }',
        "1",
        "-1",
    ),
    "a loop that searches": (
        f"{SLOTS} {POSITIVE} on g(id: String, x: Int) {{ m.set(id, x) }} "
        "on _low() { for x in m.values { if x < ? { return true } } false }"
        "on f(id: String) { if !_low() { n.set(id, m.get(id) ?? 0) } }",
        "0",
        "-1",
    ),
    "a loop that adds": (
        f"{SLOTS} {POSITIVE} on f(id: String, xs: List<Int>) {{ let sum = 0 "
        'for x in xs { require x >= ? else "no"  sum += x }  n.set(id, sum) }',
        "0",
        "-1",
    ),
    "each commits between its items": (
        f'{SLOTS} rule "r" n.has(_id) == m.has(_id) '
        'on f(ids: List<String>) { n.set("a", 1)  ? '
        "each 1 id in ids { n.set(id, 1)  m.set(id, 1) } }",
        'm.set("a", 1)',
        "",
    ),
    "emit runs other cells": (
        f"{SLOTS} {POSITIVE} on f(id: String) {{ emit _told(id, ?) }} }} "
        "cell D { on _told(id: String, x: Int) { n.set(id, x) }",
        "1",
        "-1",
    ),
    "recursion writes anything": (
        f"{SLOTS} {POSITIVE} on f(x: Int) {{ _g(x, 2) }} on h() {{ n.set(1, 1) }} "
        'on _g(x: Int, y: Int) { ?.set("a", y)  if x > 0 { _g(x - 1, y - 1) } }',
        "m",
        "n",
    ),
    "a subscription can call only public handlers": (
        f'{SLOTS} {POSITIVE} on init() {{ subscribe("ws://127.0.0.1:9") }} '
        'on tick(x: Int) { require x > 0 else "no"  ?(x) } on ?(x: Int) { n.set(1, x) }',
        "_keep",
        "keep",
    ),
    "a parsed number is an Int": (
        f"{SLOTS} {POSITIVE} on f(x: String) {{ n.set(1, max(?, to_int(x) ?? 0)) }}",
        "0",
        "-1",
    ),
    "a rule that holds at any time": (
        f'{SLOTS} rule "r" _covered(_id, idiv(now_ms(), 1000)) '
        "on _covered(id: String, at: Int) { (n.get(id) ?? 0) < at || (m.get(id) ?? 0) + 5 >= at } "
        "on f(id: String, at: Int) { n.set(id, at + ?)  m.set(id, at) }",
        "5",
        "6",
    ),
    "concurrent decrements": (
        f"{SLOTS} {POSITIVE} scale {{ replicas: 2  consistency: eventual }} "
        "on add(id: String) { n.set(id, (n.get(id) ?? 0) + 2) }"
        'on f(id: String) { require (n.get(id) ?? 0) > 0 else "no" '
        "n.set(id, (n.get(id) ?? 0) ? 1) }",
        "+",
        "-",
    ),
    "a local slot of a replicated cell": (
        "memory { n: Map<String, Int> [persistent]  m: Map<String, Int> [persistent, ?] } "
        'scale { replicas: 2  consistency: strong } rule "r" n.has(_id) == m.has(_id) '
        "on f(id: String) { n.set(id, 1)  m.set(id, 1) }",
        "consistent",
        "local",
    ),
}


@pytest.mark.parametrize("name", PAIRS)
def test_only_the_correct_program_is_proved(name):
    template, right, wrong = PAIRS[name]
    template = template.replace("??", "\0")
    proofs = [proof_of(template.replace("?", text).replace("\0", "??")) for text in (right, wrong)]
    assert proofs[0].obstacle is None
    assert not proofs[1].proved


def test_a_default_fills_a_missing_field():
    body = 'memory { u: Map<String, U> } rule "r" !u.has(_id) || u.get(_id).n == () '
    body += "on f(id: String) { u.set(id, { a: 1 }) }"
    assert proof_of(body, before="cell type U { a: Int, n: Int? }").proved
    assert not proof_of(body, before="cell type U { a: Int, n: Int = 1 }").proved


def test_checked_writes_are_a_guarantee():
    body = f'{SLOTS} rule "r" !n.has(_id) || n.get(_id) + 0 != () '
    assert proof_of(body + "on f(id: String, x: Any) { n.set(id, x) }").proved


def test_a_proof_names_its_lemmas_and_assumptions():
    body = f"{SLOTS} {POSITIVE} on f(id: String) {{ n.set(id, m.get(id) ?? 0) }}"
    body += 'on g(id: String, x: Int) { require x >= 0 else "no"  m.set(id, x) }'
    proof = proof_of(body)
    assert proof.lemmas == ("!m.has(_id) || m.get(_id) >= 0",)
    assert proof.assumptions == (assumptions.OWN_WRITES,)


def test_an_unproved_rule_is_not_used_as_a_lemma():
    body = f'{SLOTS} {POSITIVE} rule "other" (m.get(_id) ?? 0) >= 0'
    body += "on f(id: String) { n.set(id, m.get(id) ?? 0) } on g(x: Int) { m.set(1, x) }"
    assert not any(proof.proved for proof in prove(program_of(body), Manifest()).values())


def test_an_enforced_rule_with_an_arbitrary_value_is_not_a_lemma():
    body = f'{SLOTS} rule "r" !n.has("a") || n.get("a") == 1 rule "twin" [enforced] '
    body += '!n.has("a") || n.get("a") == len(m.values |> distinct()) '
    body += 'on f() { m.set("a", 1)  n.set("a", 1) } '
    body += 'on g() { require n.has("a") else "no"  m.set("b", 2)  n.set("a", 2) }'
    assert not proof_of(body).proved


def test_enforced_rules_do_not_prove_each_other():
    body = f'{SLOTS} rule "r" [enforced] n.get(_id) != 1 rule "s" [enforced] n.get(_id) != 1 '
    body += 'rule "t" n.get(_id) != 1 on f(x: Int) { n.set(1, x) }'
    proofs = prove(program_of(body), Manifest())
    assert {name for name, proof in proofs.items() if proof.proved} == {"t"}


def test_a_failed_induction_names_its_handler():
    body = f'{SLOTS} rule "r" n.get("a") != 8 on f(x: Int) {{ require x == 3 else "no" '
    obstacle = proof_of(body + 'n.set("a", (n.get("a") ?? 2) + x) }').obstacle
    assert (obstacle.kind, obstacle.handler) == ("induction", "f")


def test_a_construct_that_is_not_modelled_is_named():
    handler = "on f(x: Float) { n.set(1, to_int(x * x) ?? 0) }"
    obstacle = proof_of(f"{SLOTS} {POSITIVE} {handler}").obstacle
    assert obstacle.kind == "unmodelled"
    assert obstacle.message == "`f` may break it"
    span = obstacle.note.span
    assert span.source.text[span.start : span.end] == "to_int(x * x)"


def test_proofs_are_cached_until_their_dependencies_change():
    def proved(amount, other):
        body = f"{SLOTS} {POSITIVE} on f() {{ n.set(1, _amount()) }} on _amount() {{ {amount} }}"
        program = program_of(f"{body} on g() {{ m.set(1, {other}) }}")
        cache.changed = False
        return prove(program, Manifest(), cache)["r"].proved, cache.changed

    cache = ModelCache()
    edits = [(1, 1), (1, -1), (-1, 1), (-1, 1)]
    expected = [(True, True), (True, False), (False, True), (False, False)]
    assert [proved(*edit) for edit in edits] == expected


def test_reaching_a_resource_limit_gives_no_proof(monkeypatch):
    monkeypatch.setattr(induction, "STEP_RESOURCES", 0)
    assert proof_of(f"{SLOTS} {POSITIVE} on f() {{ n.set(1, 1) }}").obstacle.kind == "limit"


@pytest.mark.parametrize(("change", "confluent"), [("+", True), ("-", False)])
def test_weaker_sufficient_consistency_is_reported(change, confluent):
    template = PAIRS["concurrent decrements"][0].replace("eventual", "strong")
    proof = proof_of(template.replace(" ? ", f" {change} "))
    assert (proof.proved, proof.confluent) == (True, confluent)


@pytest.mark.slow
def test_proofs_need_no_z3_without_properties_and_ignore_the_hash_seed():
    script = dedent(f"""
        import sys
        from somac.load import load, load_text
        from somac.manifest import Manifest
        from somac.verify.prover import prove
        assert prove(load_text("cell A {{ on f() {{ 1 }} }}").program, Manifest()) == {{}}
        assert "z3" not in sys.modules
        print(prove(load({str(RULES / "deposit" / "right.cell")!r}).program, Manifest()))
    """)
    command = [sys.executable, "-c", script]
    outputs = {
        subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": seed}, timeout=120)
        for seed in ("1", "2")
    }
    assert len(outputs) == 1
    assert b"obstacle=None" in outputs.pop()


@pytest.mark.parametrize(
    "name", ["claimed-twice", "leaders", "shipped", "refunds", "to-oneself", "votes"]
)
def test_each_kind_of_property(name):
    assert [proof.proved for proof in proofs_of(RULES / name / "right.cell").values()] == [True]
    assert [proof.proved for proof in proofs_of(RULES / name / "bug.cell").values()] == [False]


@pytest.mark.soak
def test_most_correct_programs_and_no_incorrect_ones_are_proved():
    right = [proofs_of(path) for path in RULES.glob("*/right.cell")]
    wrong = [proofs_of(path) for path in RULES.glob("*/bug.cell")]
    assert sum(proof.proved for proofs in right for proof in proofs.values()) >= 0.9 * len(right)
    assert not any(proof.proved for proofs in wrong for proof in proofs.values())
