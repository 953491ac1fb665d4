"""Ordinary mistakes get one message, and the program works once its fix is applied."""

import pytest

from somac.cli import run_command

MANIFEST = """[package]
name = "app"
[webhooks.stripe]
secret = "env:STRIPE_SECRET"
"""
WEBHOOK = """cell Billing [RULE] {
    on receive(id: String) [POST "/hook", signed(stripe)] { id }
}
test "the signature is enough" {
    assert send_request("POST", "/hook", { json: { id: "a" }, signed: "stripe" }).status == 200
    assert send_request("POST", "/hook", { json: { id: "a" } }).status == 401
    as_user("ann", ["admin"])
    assert send_request("POST", "/hook", { json: { id: "a" } }).status == 401
}"""
NARROWER = """cell type Order { id: Int, org: Int }
cell type View { id: Int }
cell A {
    on view(order: Order) -> View { RESULT }
    on health() [GET "/health"] { true }
}
test "it narrows" { assert view({ id: 1, org: 2 }) == { id: 1 } }"""
NESTED = """cell type Price { gross: Int }
cell type Ticket { product: Int, price: Price }
cell A { on total(rows: List<Ticket>) { rows |> STAGES } }
test "it adds up" { assert contains("{total([{ product: 1, price: { gross: 70 } }])}", "70") }"""
NO_ELSE = """cell A {
    on pick(x: Int, c: Bool) {
        let v = if c { x }
        let w = v ?? 3
        return w
    }
}
test "it picks" { assert pick(1, false) == 3 }"""
PAYMENT_PAGE = """cell A {
    scale { replicas: 3, consistency: strong, tolerance: 1 }
    memory { totals: Map<Int, Int> [persistent] }
    on page(id: Int) [POST "/pay/{id}", public] {
        http_request("POST", "https://pay.example/", { json: totals[id] ?? 0 }).body
    }
}
test "it asks the provider" {
    stub("POST https://pay.example/", { json: { url: "u" } })
    assert send_request("POST", "/pay/1").body.url == "u"
}"""
REFUND = """cell A [user] {
    memory { payments: Map<Int, Int> [persistent]  refunds: Map<Int, Int> [persistent] }
    policy "admins see payments" for p in payments { contains(caller.roles, "admin") }
    policy "admins refund" for r in refunds { contains(caller.roles, "admin") }
    on refund(req: Request, order: Int) [POST "/refunds/{order}"] {
        for p in payments.values |> filter(p => p == order) { refunds.set(next_id(), p) }
    }
}
test "a member is told" { as_user("bob")  assert try { refund(1) }.status == 403 }"""
DETACHED = """cell A {
    memory { runs: Map<Int, Int> [persistent] }
    on done() { runs.set(1, 1) }
    on start_job() [POST "/jobs", public] {
        later done()
            [public]
    }
}
test "it starts" { start_job() }"""
MISTAKES = {
    "a webhook under user": (
        WEBHOOK.replace("RULE", "user"),
        "or `public` if the signature is enough",
        ("signed(stripe)]", "public, signed(stripe)]"),
    ),
    "a webhook under a role": (
        WEBHOOK.replace("RULE", "role(admin)"),
        "because cell 'Billing' has `role(admin)`",
        ("signed(stripe)]", "public, signed(stripe)]"),
    ),
    "a spread with more fields": (
        NARROWER.replace("RESULT", "return { ...order }"),
        'write `without(…, "org")`',
        ("{ ...order }", 'without(order, "org")'),
    ),
    "a spread with more fields and a change": (
        NARROWER.replace("RESULT", "return { ...order, id: 1 }"),
        'write `without(…, "org")`',
        ("{ ...order, id: 1 }", 'without({ ...order, id: 1 }, "org")'),
    ),
    "a path as a measure": (
        NESTED.replace("STAGES", 'agg("product", "price.gross:sum")'),
        "`map(r => { ...r, gross: r.price.gross })`",
        ('agg("product", "price.', 'map(r => { ...r, gross: r.price.gross }) |> agg("product", "'),
    ),
    "a path as a key": (
        NESTED.replace("STAGES", 'sum_by("price.gross")'),
        "pass the lambda `r => r.price.gross`",
        ('"price.gross"', "r => r.price.gross"),
    ),
    "an if without else": (NO_ELSE, "add `else { () }`", ("{ x }", "{ x } else { () }")),
    "a request from a route": (PAYMENT_PAGE, "add `outside`", ("public]", "public, outside]")),
    "a loop over hidden rows": (
        REFUND,
        "reject such callers first with `require`",
        (
            "for p in payments.",
            'require contains(req.roles, "admin") else 403 "no" for p in payments.',
        ),
    ),
    "an audience on the next line": (
        DETACHED,
        "on the line of its call's `)`",
        ("\n            [public]", " [public]"),
    ),
}


@pytest.fixture
def soma(tmp_path, monkeypatch, capsys):
    """Run a command on a program, and return its exit code and its output."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text(MANIFEST)

    def run(source, *command):
        (tmp_path / "app.cell").write_text(source)
        return run_command([*command, "app.cell"]), "".join(capsys.readouterr())

    return run


@pytest.mark.parametrize("name", MISTAKES)
def test_a_message_leads_to_its_fix(soma, name):
    source, advice, edit = MISTAKES[name]
    code, text = soma(source, "check", "--strict")
    assert code == 1
    assert advice in text
    assert text.count("-->") == 1
    assert source.count(edit[0]) == 1
    for command in (("check", "--strict"), ("test",)):
        code, text = soma(source.replace(*edit), *command)
        assert code == 0, text


def test_a_webhook_keeps_its_login_unless_it_is_public(soma):
    source = WEBHOOK.replace("RULE", "user")
    assert "also needs a login" in soma(source, "test")[1]
    explicit = source.replace("signed(stripe)]", "user, signed(stripe)]")
    assert "left:  401" in soma(explicit, "test")[1]
    assert soma(explicit, "check", "--strict")[0] == 0
    both = source.replace("signed(stripe)]", "public, user, signed(stripe)]")
    assert "both `public` and restricted" in soma(both, "check")[1]


@pytest.mark.parametrize("options", ["in 5s", "tries 3, in 5s", "public, in 5s", "\nin 5s,\n"])
def test_the_options_of_a_job_may_begin_on_the_next_line(soma, options):
    source = """cell A {
        memory { done: Map<Int, Int> }
        on finish() { done.set(1, 1) }
        on begin() { later finish()\n [OPTIONS] }
        on listed(at: Int) { later finish()\n [at, 2] }
    }
    test "it waits" {
        begin()
        advance_clock(4s)
        assert done.len == 0
        advance_clock(1s)
        assert done.len == 1
        assert listed(1) == [1, 2]
    }"""
    code, text = soma(source.replace("OPTIONS", options), "test")
    assert code == 0, text


def test_an_option_on_the_next_line_may_have_a_list_or_a_negative_number(soma):
    source = """cell A {
        on finish() { print(1) }
        on begin(to: String, priority: Int) { CALL }
    }
    test "it is no List" { assert begin("x", 1) == () }"""
    code, text = soma(source.replace("CALL", 'publish("m", 1)\n [to ["a:{to}"], public]'), "test")
    assert code == 0, text
    _, text = soma(source.replace("CALL", "later finish()\n [priority -1]"), "check")
    assert "invalid value for option `priority`" in text
