"""Secrets in runs: where the compiler finds them, and what the disk and operators then see."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from somac.cli import run_command
from somac.data.migration_check import compare
from somac.load import load
from somac.workflows.encryption import job_protection
from somart.core.bus.program_fingerprint import difference, digests_of
from somart.testing import TestApp
from tests.runtime.migrations.migration_programs import spec_of
from tests.support.waiting import wait_until
from tests.system.model.laws.deployment import Deployment
from tests.system.model.laws.service_program import Call

CARDS = "memory { cards: Map<String, String> [persistent, encrypted] }"
STRONG = "scale { replicas: 1, consistency: strong }"
SLEEP, FETCH = "step a: sleep 1d", "step a: let reply = fetch()"
GET = 'http_request("GET", "https://x.example", OPTIONS)'


def shop(body, more="", head="", others=""):
    return f"""setting KEY: String [secret]
    cell Shop {{
        workflow pay(id: String, note: String) {head} {{ {body} }}
        on send(text: String) {{ len(text) }}
        {more}
    }} {others}"""


def fetch(code):
    return f"on fetch() [outside] {{ {code} }}"


@pytest.fixture
def app(tmp_path):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    return tmp_path / "app.cell"


def workflow(app, text):
    app.write_text(text)
    return load(app).program.workflows[0].spec


@pytest.mark.parametrize(
    ("body", "more"),
    [
        (f'let a = "x{{KEY}}"  {SLEEP}  send(a)', ""),
        (f'let a = ""  match [KEY] {{ [x] -> {{ a = x }} _ -> () }}  {SLEEP}  send(a)', ""),
        (f"let f = x => {{ if true {{ return KEY }} x }}  let a = f(id)  {SLEEP}  send(a)", ""),
        (f"for x in [KEY] {{ {SLEEP} }}", ""),
        (f"later send(KEY)  {SLEEP}", ""),
        ("step a: send(KEY)", ""),
        ("step a: send(id) [by KEY]", ""),
        ("step a: all send(id) for x in [KEY]", ""),
        (f"undo {{ step b: send(KEY) }} {SLEEP}", ""),
        (SLEEP, 'on f() { later g(_key()) } on _key() { KEY } on g(x: String) { pay("a", x) }'),
        (SLEEP, 'on f() { [KEY] |> map(x => pay("a", x)) }'),
        (SLEEP, 'on f() { let g = x => pay("a", x)  map([KEY], g) }'),
        (SLEEP, 'on f() { reduce([KEY], 0, (a, x) => pay("a", x)) }'),
        (SLEEP, fetch("KEY") + 'on f() { later fetch() } on fetch_done(x: Any) { pay("a", x) }'),
        (SLEEP, "workflow parent(id: String) { pay(id, KEY)  step b: sleep 1d }"),
        (SLEEP, CARDS + 'every 1d { each 9 x in cards.values { pay("a", x) } }'),
        (SLEEP, CARDS + 'on f() { for (k, v) in cards.list { pay("a", v) } }'),
        (FETCH, fetch("{ headers: { key: KEY } }")),
        (FETCH, fetch('require false else 400 "bad {KEY}"  1')),
        (FETCH, fetch("fail(400, KEY)  1")),
        (FETCH, fetch("for x in [KEY] { x }")),
        (FETCH, fetch("{ keys: [KEY] }.keys")),
        (FETCH, fetch("try { _refuse() }.error") + "on _refuse() { fail(400, KEY) }"),
        (FETCH, fetch("_error()?  1") + "on _error() { { error: KEY } }"),
        (f"step r: let reply = fetch()  later send(reply)  {SLEEP}", fetch("KEY")),
        (FETCH, fetch(GET.replace("OPTIONS", "{ query: { key: KEY } }"))),
        (FETCH, CARDS + fetch('to_int(cards["a"])  1')),
    ],
)
def test_a_secret_that_may_be_stored_is_found(app, body, more):
    assert workflow(app, shop(body, more)).secret


@pytest.mark.parametrize(
    ("body", "more"),
    [
        (FETCH, fetch(GET.replace("OPTIONS", '{ headers: { key: "Bearer {KEY}" } }'))),
        (FETCH, fetch("let headers = { key: KEY }  " + GET.replace("OPTIONS", "{ headers }"))),
        (
            FETCH,
            fetch(GET.replace("OPTIONS", "_auth()")) + "on _auth() { { headers: { a: KEY } } }",
        ),
        (f"let key = KEY  send(key)  {SLEEP}", ""),
        ("step a: until cards.has(id)", CARDS + "on f() { for k in cards.keys { pay(k, k) } }"),
    ],
)
def test_a_secret_that_is_only_used_is_not(app, body, more):
    assert not workflow(app, shop(body, more)).secret


@pytest.mark.parametrize(
    ("own", "other", "encrypts"),
    [
        ("", "", False),
        (CARDS, "", True),
        ("", CARDS, True),
        ("", CARDS.replace("persistent", "persistent, local"), False),
        (STRONG, CARDS, False),
        (STRONG, CARDS + STRONG, True),
    ],
)
def test_encryption_is_inferred_only_where_a_key_exists(app, own, other, encrypts):
    text = shop("step a: send(KEY)", own, others=f"cell Vault {{ {other} }}")
    assert workflow(app, text).encrypts is encrypts


def test_inferred_encryption_allows_a_rolling_upgrade():
    texts = (shop(f"step a: send({name})", CARDS + STRONG) for name in ("id", "KEY"))
    assert difference(*(digests_of(spec_of(text)) for text in texts)) is None


@pytest.mark.parametrize("head", ["", "[keep(1d)]", "[was old]"])
def test_soma_fix_encrypts_the_workflow(app, head, capsys):
    app.write_text(shop("step a: send(KEY)", head=head))
    run_command(["check", str(app)])
    assert "A490" in "".join(capsys.readouterr())
    run_command(["fix", str(app)])
    assert "encrypted" in [prop.name for prop in load(app).program.workflows[0].node.properties]


def test_a_job_of_another_cell_is_reported_unless_a_key_exists(app, capsys):
    relay = 'cell Relay { on f() { later g(KEY) } on g(x: String) { Shop.pay("a", x) } }'
    app.write_text(shop(SLEEP, others=relay))
    run_command(["check", str(app)])
    assert "this job may store a value from the secret setting" in "".join(capsys.readouterr())
    app.write_text(shop(SLEEP, head="[encrypted]", others=relay))
    program = load(app).program
    assert job_protection(program, program.live[1]) == "encrypted"


RELAY = """cell Relay {
    on queue(text: String) { later pass_on(text) }
    on pass_on(text: String) { Mail.queue(text) }
    on look_up() { later secret() }
    on secret() [outside] { uppercase(KEY) }
    on secret_done(text: String) { Mail.queue(text) }
} cell Mail {
    on queue(text: String) { later deliver(text) [tries forever, pause 1h] }
    on deliver(text: String) [outside] { { error: "bad {text}" } }
} cell Unrelated { on f() { later g(KEY) } on g(text: String) { len(text) } }"""


@pytest.mark.parametrize("call", ["queue(KEY)", "look_up()"])
@pytest.mark.parametrize(("memory", "protection"), [("", "hidden"), (CARDS, "encrypted")])
def test_the_jobs_that_a_secret_passes_through_are_protected(app, call, memory, protection, capsys):
    app.write_text(shop(f"step a: Relay.{call}", memory, others=RELAY))
    program = load(app).program
    protections = {cell.name: job_protection(program, cell) for cell in program.live}
    assert protections == {"Shop": "", "Relay": protection, "Mail": protection, "Unrelated": ""}
    run_command(["check", str(app)])
    assert ("this job may store" in "".join(capsys.readouterr())) == (protection == "hidden")


AROUND_RUNS = {
    "status": (
        """on f() { later g() [unique "g"] }  on g() { KEY }
        on start() { Shop.pay("a", job_status("g")?.result ?? "") }""",
        SLEEP,
    ),
    "error": ('on f() { later g() }  on g() { Shop.pay("a", "")  fail(409, KEY) }', SLEEP),
    "failure": (
        """on f() { later g() }  on g() { fail(409, KEY) }
        on g_failed(error: Map) { Shop.pay("a", to_json(error)) }""",
        SLEEP,
    ),
    "progress": ('on f(text: String) { progress("p", text) }', "step a: Other.f(KEY)"),
}


@pytest.mark.parametrize("name", AROUND_RUNS)
def test_whatever_a_job_stores_of_a_secret_is_encrypted(name):
    other, body = AROUND_RUNS[name]
    spec = spec_of(shop(body, CARDS, others=f"cell Other {{ {other} }}"))
    with TestApp(spec, None, settings={"KEY": "sailfish"}) as running:
        tables = running.portal.value.engine.tables
    stored = [x for x in tables if x.name.endswith(("#outbox", "#job_status", "#progress"))]
    assert {table.rules.encrypted for table in stored if table.name.startswith("Other")} == {True}


def test_a_deploy_that_would_reveal_stored_secrets_gets_a_warning():
    bodies = (f"step a: Mail.queue({name})" for name in ("KEY", "id"))
    mail = "cell Mail { on queue(text: String) { later deliver(text) }  on deliver(x: String) {} }"
    old, new = (spec_of(shop(body, CARDS, others=mail)) for body in bodies)
    assert any("jobs of 'Mail' may hold secrets" in x.text and x.hint for x in compare(old, new))
    assert not any("may hold secrets" in x.text for x in compare(new, old))


@pytest.mark.slow
def test_the_job_of_another_cell_leaves_no_secret_on_disk(tmp_path):
    body = 'cards.set(id, note)  step a: Relay.queue(uppercase(cards[id] ?? ""))'
    text = shop(body, CARDS, others=RELAY)
    with TestApp(spec_of(text), tmp_path / "data") as running:
        running.Shop.pay("run", "sailfish")
        running.clock.move(seconds=1)
        node = running.portal.value
        outbox = node.outboxes[node.cells["Mail"]]
        assert [job.value["args"] for _, job in node.hints().stream(outbox)] == [["SAILFISH"]]
        assert outbox.rules.encrypted
        assert b"SAILFISH" not in b"".join(map(Path.read_bytes, tmp_path.glob("data/soma.db*")))


@pytest.mark.slow
@pytest.mark.parametrize("memory", ["", CARDS])
def test_operators_see_no_secret(memory, monkeypatch, capsys):
    monkeypatch.setenv("KEY", "sailfish")
    body = """later send(note) [in 1d]
        Relay.queue(note)
        step a: bad(note) [tries 1] else { }
        step b: bad(note) [tries forever, pause 1h]"""
    more = """on go() [POST "/go", public] { pay("run", uppercase(KEY)) }
        on bad(text: String) [outside] { { error: "bad {text}" } }"""
    text = shop(body, memory + more, others=RELAY)
    with Deployment(SimpleNamespace(files=lambda: {"app.cell": text})) as node:

        def calls():
            run_command(["calls", "list", *node.endpoint])
            return capsys.readouterr().out

        def page(path):
            status, _, content = node.send(Call("GET", f"/__soma/{path}"))
            assert status == 200
            return str(content)

        node.check()
        node.overrides = {"dashboard_behind_proxy": True}
        node.launch()
        node.send(Call("POST", "/go", "{}"))
        wait_until(lambda: "pay.b" in calls() and "may hold" in calls(), "the second step fails")
        wait_until(lambda: calls().count("may hold") == 2, "the job of Mail fails")
        assert "SAILFISH" not in calls() + page("entity/run") + page("state")
