"""`later … [tenant key]`: what such a job can read and write, and where `check` requires it."""

from functools import partial

import pytest
import trio

from somac.formatter import format_text
from somart import App, SomaError, StandaloneEngine
from somart.core.context.call_context import SYSTEM, TENANT, Identity, JobAudience, job_identity
from somart.core.txn.outbox.job_outbox import Job, decode_job
from somart.testing import TestApp
from tests.runtime.policies.job_dispatch import running
from tests.runtime.policies.policy_diagnostics import reported
from tests.runtime.policies.policy_programs import Service
from tests.runtime.rules.rule_backends import BACKENDS
from tests.support.work import executed_lines

SLOTS = """
cell type Part { org: Int, sku: String }
cell A [public] {
    SCALE(parts)
    memory {
        orgs: Map<Int, String>
        parts: Map<Int, Part> [tenant(org)]
        marks: Map<(Int, String), Bool> [tenant(_key[0])]
        log: List<Part> [tenant(org)]
        accounts: Map<String, String>
        seen: Map<String, String> [public]
    }
    tenant org in orgs { orgs[org] == caller.user }
    policy "fixed" [write] for owner in orgs { false }
    policy "own" for (user, _) in accounts { user == caller.user }
"""
PROGRAM = f"""{SLOTS}
    on fill() {{
        for org in [1, 2] {{
            orgs.set(org, "ann")
            parts.set(org, {{ org, sku: "p{{org}}" }})
            marks.set((org, "m"), true)
            log.append({{ org, sku: "l{{org}}" }})
        }}
    }}
    on _view() -> String {{
        let skus = parts.values |> filter(p => p.sku != "") |> map(p => p.sku)
        "{{skus}} {{parts.len}} {{parts.has(2)}} {{orgs.keys}} {{marks.len}} {{len(log.list)}}"
    }}
    on _all() -> Int [bypass_policies] {{ parts.len }}
    on notes() {{ seen.keys |> map(key => [key, seen[key]]) }}
    on status() {{ job_status("k")?.result }}

    on start(org: Int?) {{ later _first() [tenant org, unique "k"] }}
    on _first() {{
        seen.set("job", _view())
        seen.set("bypass", "{{_all()}}")
        later _fetch() [tries 1]
        later _lose() [tries 2, pause 1ms]
        flow("run")
        "secret"
    }}
    on _fetch() [outside] {{ _view() }}
    on _fetch_done(view: String) {{ seen.set("outside", view)  seen.set("done", _view()) }}
    on _lose() {{ fail(409, _view()) }}
    on _lose_failed(why: Map) {{ seen.set("failed", _view()) }}
    workflow flow(id: String) [public] {{
        step looking: let view = _look(id)
        seen.set("step", view)
        seen.set("run", _view())
    }}
    on _look(id: String) -> String {{ _view() }}

    on change(org: Int) {{ later _change(org) [tenant 1] }}
    on _change(org: Int) {{
        let tried = [
            try {{ parts.set(org, {{ org, sku: "new" }}) }},
            try {{ parts.set(9, {{ org, sku: "new" }}) }},
            try {{ log.append({{ org, sku: "new" }}) }},
            try {{ orgs.set(org, "eve") }},
            try {{ _pass_on(org) }},
        ]
        seen.set("writes", "{{tried |> map(x => x.error == ())}} {{parts.delete(org)}}")
    }}
    on _pass_on(org: Int) {{ later _view() [tenant org] }}
}}
"""
OWN = '["p1"] 1 false [1] 1 1'


@pytest.fixture(scope="module")
def spec():
    return Service(PROGRAM.replace("SCALE(parts)", "")).spec


@pytest.fixture
def app(spec):
    with TestApp(spec, None) as app:
        app.as_system().A.fill()
        yield app


@pytest.mark.slow
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_all_that_a_job_starts_stays_within_its_tenant_after_a_restart(backend):
    expected = dict.fromkeys(("job", "outside", "done", "failed", "step", "run"), OWN)

    async def main():
        async with backend.deploy(PROGRAM) as version:
            await version.app.invoke("A", "fill", caller=SYSTEM)
            await version.app.invoke("A", "start", [1], caller=SYSTEM)
        async with running(backend, PROGRAM) as app:
            notes = partial(app.invoke, "A", "notes", caller=SYSTEM)
            with trio.fail_after(60):
                while len(await notes()) <= len(expected):  # noqa: ASYNC110
                    await trio.sleep(0.01)
            assert dict(await notes()) == {**expected, "bypass": "2"}
            status = partial(app.invoke, "A", "status")
            assert await status(caller=SYSTEM) == "secret"
            for outsider in (Identity(), Identity("1"), Identity("ann")):
                assert await status(caller=outsider) is None

    trio.run(main)


@pytest.mark.parametrize(("org", "outcome"), [(1, "true"), (2, "false")])
def test_a_job_writes_only_the_rows_of_its_tenant(app, org, outcome):
    system = app.as_system().A
    system.change(org)
    app.clock.move(seconds=1)
    assert dict(system.notes())["writes"] == f"[{', '.join([outcome] * 5)}] {outcome}"


def test_only_the_system_enqueues_it_and_only_with_a_key(app):
    with pytest.raises(SomaError, match="only the system"):
        app.as_user("ann").A.start(1)
    with pytest.raises(SomaError, match="expected Int, got null"):
        app.as_system().A.start(None)


def test_only_such_a_job_has_the_format_that_older_nodes_leave_alone():
    plain = Job("A", "f", [], 0, 0, caller={"user": "ann"})
    confined = Job("A", "f", [], 0, 0, caller={"user": None, "tenant": "1"})
    assert [plain.row()["format"], confined.row()["format"]] == [1, 2]
    assert [decode_job(job.row()) for job in (plain, confined)] == [plain, confined]


def codes(text):
    route = 'on ping() [GET "/ping"] { 1 }'
    found = reported(f"{SLOTS.replace('SCALE(parts)', '')}\n{route}\n{text} }}")
    return [item.code for item in found if item.code.startswith("E")]


MAIL = "on mail(org: Int) { print(parts.values) }"
NIGHTLY = "every 1d { for org in orgs.keys { WORK } }\n" + MAIL


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (NIGHTLY.replace("WORK", "later mail(org) [tenant org]"), []),
        (NIGHTLY.replace("WORK", "later mail(org) [tenant org, row orgs[org]]"), []),
        (NIGHTLY.replace("WORK", "later mail(org) [row orgs[org]]"), ["E592"]),
        (NIGHTLY.replace("WORK", "later mail(org)").replace("for", "each 9"), ["E592"]),
        (NIGHTLY.replace("WORK", "mail(org)"), ["E592"]),
        (NIGHTLY.replace("WORK", "print(parts.len)"), ["E592"]),
        (NIGHTLY.replace("WORK", "print(parts[org])"), []),
        (NIGHTLY.replace("WORK", "mail(org)").replace("Int)", "Int) [bypass_policies]"), []),
        ("every 1d { let all = orgs.keys  for o in all { later mail(o) } }" + MAIL, ["E592"]),
        ("every 1d { later mail(1) [row parts[1]] }" + MAIL, ["E592"]),
        ("every 1d { let all = orgs.keys  for o in all { mail(o) } }" + MAIL, ["E592"]),
        ("every 1d { for o in _all() { mail(o) } } on _all() { orgs.keys }" + MAIL, ["E592"]),
        ("every 1d { print(orgs.keys |> map(o => mail(o))) }" + MAIL, ["E592"]),
        ("every 1d { let all = parts.values  for o in orgs.keys { print(o, all) } }", ["E592"]),
        ("every 1d { each 9 part in parts.values { later mail(part.org) } }" + MAIL, ["E592"]),
        ("every 1d { for part in parts.values { print(part.org) } }", []),
        ("every 1d { print(orgs.len)  later mail(0) }" + MAIL, []),
        ("every 1d { mail(0) }" + MAIL, []),
        ('on now() [POST "/now", user] { later mail(1) [tenant 1] }' + MAIL, ["E590"]),
        ('on now() [POST "/a", user, bypass_policies] { later mail(1) [tenant 1] }' + MAIL, []),
        ("every 1d { later f() [tenant 1] } on f() [bypass_policies] { 1 }", ["E590"]),
        ("workflow w(id: Int) [public] { step a: mail(id) [tenant id] }" + MAIL, ["E590"]),
        ("every 1d { later f() [tenant 1] } on f() { accounts.values }", ["E591"]),
    ],
)
def test_diagnostics(text, expected):
    assert codes(text) == expected


def test_the_key_has_the_type_of_the_tenants():
    (error,) = reported(
        SLOTS.replace("SCALE(parts)", "") + 'every 1d { later f() [tenant "a"] } on f() { 1 } }'
    )
    assert "option `tenant`" in error.message


def test_the_option_may_begin_a_line():
    text = (
        "cell A {\n    on f(org: Int) {\n        later f(org)\n            [tenant org]\n    }\n}\n"
    )
    assert "[tenant org]" in format_text(text).text
    assert [item.code for item in reported(text)] == ["E590"]


GROWING = """
cell type Part { org: KEY, price: Int }
cell A [public] {
    memory {
        orgs: Map<KEY, String>
        parts: Map<Int, Part> [tenant(org)]
        marks: Map<(KEY, Int), Bool> [tenant(_key[0])]
    }
    tenant org in orgs { orgs[org] == caller.user }
    policy "fixed" [write] for owner in orgs { false }
    on fill(org: KEY, first: Int) {
        orgs.set(org, "ann")
        for id in range(first, first + 3) {
            parts.set(id, { org, price: id })
            marks.set((org, id), true)
        }
    }
    on _night() { for org in orgs.keys { later _report() [tenant org] } }
    on _report() {
        let total = 0
        for part in parts.values { total += part.price }
        let dear = parts.values |> filter(p => p.price > 0) |> sort_by("price", "desc") |> take(1)
        [total, parts.len, parts.keys, parts.values |> map(p => p.price) |> sum, dear, marks.len]
    }
}
"""


@pytest.mark.parametrize(("key_type", "key_of"), [("Int", int), ("String", str)])
def test_a_job_reads_no_rows_of_other_tenants(key_type, key_of):
    job = job_identity({TENANT: "0"}, JobAudience())
    spec = Service(GROWING.replace("KEY", key_type)).spec
    work = []
    with App(spec, StandaloneEngine()) as app:
        for tenants in (range(20), range(20, 200)):
            for org in tenants:
                app.call("A", "fill", [key_of(org), 3 * org], SYSTEM)
            report = partial(app.call, "A", "_report", caller=job)
            assert report() == [3, 3, [0, 1, 2], 3, [{"org": key_of(0), "price": 2}], 3]
            work.append(executed_lines(report))
    assert work[1] < 1.2 * work[0]
