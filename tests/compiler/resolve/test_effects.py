"""Every builtin of the catalogue against every consumer of effects, and every way to reach one."""

from dataclasses import replace

import pytest

from somac.check import check
from somac.check.storage.shard_routing import routings
from somac.codegen import may_change
from somac.eval_compiler import _problems as eval_problems
from somac.frontend.catalogue.builtins import BUILTINS, Builtin, Effect
from somac.frontend.diagnostics import Severity
from somac.manifest import Manifest
from somac.resolve import resolve
from somac.resolve.code.effects import describe_effects
from somac.verify.model_checker.machines.reachable_code import Reachability
from somac.verify.prover.memory_model.context import Context
from somac.verify.search.model.slicing import STATES, Slicer
from tests.support.programs import load_program

PROGRAM = """cell A {
    memory { m: Map<String, Int> [persistent] }
    state s { initial: a  a -> b { guard { _op("x") == 1 } } }
    scale { replicas: 3, shard: m, consistency: strong }
    on _op(k: String) { CALL }
    on fixed(k: String) [deterministic] { _op(k) }
    on page(k: String) [GET "/{k}"] { _op(k) }
    on job(k: String) [outside] { _op(k) }
    on both(j: String, k: String) [single_shard] { m.set(j, 1)  _op(k) }
    rule "r" [enforced] _op("x") == 1
    migrate 1 { convert m(old: Int) { _op("x") } }
}
cell type Note { text: String }"""

# The expectations name the builtins, so that they are independent of the catalogue's flags.
STATE = "transition forget"
STATE_READS = "get_status valid_transitions"
IRREVOCABLE = "http_request ws_send subscribe write_file write_csv"
WRITES = f"{STATE} next_id publish progress hand_over reset_rate_limit {IRREVOCABLE}"
CHANGES = f"{WRITES} sign_in sign_out link ws_connect"
VARYING = "now_ms utc_now today random shuffle uuid job_status hidden_fields"
EXTERNAL = f"""{CHANGES} env call_key issue_token hash_password sleep delegate read_file read_csv
    read_files load_template stream_csv stream_xlsx stream_jsonl send_file within_tenant"""
HARMLESS = "print check_password sse_progress join_files"
PASSWORDS = {"hash_password", "check_password"}
EXPECTED = {
    "deterministic": f"{EXTERNAL} {VARYING}",
    "GET route": WRITES,
    "outside": f"{STATE} next_id publish sign_in sign_out hand_over reset_rate_limit",
    "single shard": f"""{STATE} {STATE_READS} progress sse_progress sign_out hand_over
        reset_rate_limit""",
    "guard": STATE,
    "retry": IRREVOCABLE,
    "enforced rule": f"{EXTERNAL} {VARYING} {HARMLESS}",
    "conversion": f"{EXTERNAL} {VARYING} {HARMLESS} {STATE_READS}",
    "eval": " ".join(set(f"{EXTERNAL} {HARMLESS}".split()) - PASSWORDS - {"join_files"}),
    "documentation": f"{WRITES} sign_in sign_out",
    "codegen": CHANGES,
    "verifier": "transition",
    "prover": f"{STATE} next_id hand_over",
    "explorer": STATE,
}
CHECKS = {
    "deterministic": "190",
    "GET route": "403",
    "outside": "254",
    "single shard": "168",
    "guard": "232",
    "retry": "311",
    "enforced rule": "114",
    "conversion": "393",
}


def consumers_affected_by(call):
    program = load_program(PROGRAM.replace("CALL", call))
    cell = program.live[0]
    direct, caller = (resolve(program).handler(cell, name) for name in ("_op", "page"))
    numbers = {found.code[1:] for found in check(program, Manifest())}
    states = Slicer(program).slice(None)
    assert states.slots == {STATES}
    found = {name: number in numbers for name, number in CHECKS.items()} | {
        "eval": list(eval_problems(program, direct, write=False)),
        "documentation": describe_effects(program, cell, caller.handler),
        "codegen": may_change(program, caller.handler),
        "verifier": Reachability(program).may_transition(caller.root),
        "prover": Context(program, Manifest()).may_write([caller]),
        "explorer": ("A", "page") in states.writers,
    }
    return {name for name, affected in found.items() if affected}


def expected(name):
    return {consumer for consumer, names in EXPECTED.items() if name in names.split()}


def rest_of_arguments(builtin: Builtin):
    return "x => true" if builtin.lambda_only else ", ".join(['"b"'] * max(1, builtin.min_args - 1))


@pytest.mark.parametrize("name", BUILTINS)
def test_every_consumer_sees_the_effects_of_a_builtin(name):
    first = "Note" if name == "new_form" else "k"
    call = f"{name}({first}, {rest_of_arguments(BUILTINS[name])})"
    assert consumers_affected_by(call) == expected(name)


@pytest.mark.parametrize("name", [n for n, one in BUILTINS.items() if one.effects and one.pipe])
def test_a_piped_call_has_the_same_effects(name):
    call = f"k |> {name}({rest_of_arguments(BUILTINS[name])})"
    assert consumers_affected_by(call) == expected(name)


@pytest.mark.parametrize("like", ["forget", "get_status", "write_file", "now_ms", "publish"])
def test_a_new_builtin_is_declared_only_in_the_catalogue(like, monkeypatch):
    monkeypatch.setitem(BUILTINS, "novel", replace(BUILTINS[like], name="novel"))
    assert consumers_affected_by("novel(k)") == expected(like)


def test_any_contains_every_effect():
    assert all(effect in Effect.ANY for effect in Effect)


ROUTES = """cell A {
    memory { m: Map<String, Int>  invariant _write("k") }
    state s { initial: a  a -> b { effect { _write(_id) } }  a -> c { guard { _write(_id) } } }
    on _write(k: String) { ledger.set(k, 1)  true }
    on f(k: String) [deterministic] { CALL }
}
cell B {
    memory { ledger: Map<String, Int> }
    on paid(k: String) { ledger.set(k, 1) }
}"""


@pytest.mark.parametrize(
    "call",
    [
        "k |> _write",
        '"{_write(k)}"',
        "[k] |> map(x => _write(x))",
        "B.paid(k)",
        "emit paid(k)",
        'delegate("B", "paid", k)',
        'transition(k, "b")',
        'transition(k, "c")',
        "m.set(k, 1)",
    ],
)
def test_indirect_writes_are_documented_and_rejected_as_nondeterministic(call):
    program = load_program(ROUTES.replace("CALL", call))
    body = resolve(program).handler(program.live[0], "f")
    writes = describe_effects(program, body.cell, body.handler)[0]
    assert writes in ("writes ledger", "writes m, ledger")
    (found,) = (one for one in check(program, Manifest()) if one.code[1:] == "190")
    assert found.severity is Severity.ERROR


@pytest.mark.parametrize(
    ("rule", "scope"),
    [
        ("!m.has(_id) || other.has(_id)", "one"),
        ("!m.has(_id) || unsharded.has(_id)", "several"),
        ("m.len < 10", "several"),
        ("other.len < 10", "one"),
    ],
)
def test_shard_routing_includes_the_reads_of_enforced_rules(rule, scope):
    slots = " ".join(f"{s}: Map<String, Int> [persistent]" for s in ("m", "other", "unsharded"))
    program = load_program(f"""cell A {{
        memory {{ {slots} }}
        scale {{ replicas: 3, shard: m, other, consistency: strong }}
        rule "r" [enforced] {rule}
        on f(k: String) [single_shard] {{ m.set(k, 1) }}
    }}""")
    assert [one.scope for one in routings(program)] == [scope]
    codes = [one.code for one in check(program, Manifest()) if one.code[1:] == "168"]
    assert codes == (["E168"] if scope != "one" else [])
