"""Beside logins, each route states its access, and no call skips the rule of another route."""

import pytest

from somac.manifest import AuthSection, JwtSection, LoginSection, Manifest, OidcSection
from tests.compiler.access.check_errors import codes_of, errors_of

ROUTE = 'on list() [GET "/list"%s] { 1 }'
LOGINS = [
    'on enter(name: String) [POST "/in", public] { _open(name) }'
    " on _open(name: String) { sign_in(name, []) }",
    'on me() [GET "/me", user] { 1 }',
    'on me() [GET "/me", role(admin)] { 1 }',
    "on identify(token: String) -> Caller? [authenticate] { return { user: token } }",
    'memory { s: Map<Int, String> } policy "own" for owner in s { owner == caller.user }',
]


@pytest.mark.parametrize("login", LOGINS)
def test_a_login_in_any_cell_makes_a_route_state_its_access(login):
    def program(cell="", route=""):
        return f"cell A {{ {login} }} cell B {cell} {{ {ROUTE % route} }}"

    (error,) = errors_of(program())
    assert (error.code, error.edits) == ("A314", ())
    assert error.fix.index("`user`") < error.fix.index("`public`")
    for rule in ("public", "user", "role(admin)"):
        assert codes_of(program(cell=f"[{rule}]")) == codes_of(program(route=f", {rule}")) == []


@pytest.mark.parametrize(
    "manifest",
    [
        Manifest(auth=AuthSection(keys="file:api.keys")),
        Manifest(jwt=JwtSection(secret="env:SECRET")),
        Manifest(oidc=(OidcSection(),)),
        Manifest(login={"corp": LoginSection()}),
    ],
)
def test_the_credentials_in_the_manifest_are_logins(manifest):
    program = f"cell A {{ {ROUTE % ''} }}"
    assert codes_of(program) == []
    assert codes_of(program, manifest) == ["A314"]


@pytest.mark.parametrize(
    ("handler", "codes"),
    [
        ('on live() [GET "/live"] { sse("news") } every 1h { publish("news", 1) }', ["A314"]),
        ("on ws(message: String) { message }", ["A314"]),
        ("on request(method: String, path: String, body: String) { path }", ["A314"]),
        ('on register(p: String) [POST "/register"] { len(hash_password(p)) }', ["A314"]),
        ("on helper() { 1 }", []),
        ("on init() { print(1) }", []),
        ("on shape(error: Map) [error_handler] { error }", []),
    ],
)
def test_only_what_clients_can_call_needs_a_rule(handler, codes):
    assert codes_of(f"cell A {{ {LOGINS[1]} {handler} }}") == codes


def test_the_signals_of_a_face_need_a_rule():
    program = "cell A { face { signal a() signal b() } on a() [user] { 1 } on b() %s { 2 } }"
    assert codes_of(program % "") == ["A314"]
    assert codes_of(program % "[public]") == []


def calling(call, caller, callee, cell=""):
    return f"""
        cell Prices {cell} {{
            memory {{ prices: Map<Int, Int> [persistent] }}
            on set_price(id: Int) [PUT "/prices"{callee}] {{ prices.set(id, 1) }}
        }}
        cell Pages {{
            on save(id: Int) [POST "/pages", {caller}] {{ {call} }}
            on helper(id: Int) {{ Prices.set_price(id) }}
        }}"""


@pytest.mark.parametrize(
    "call",
    [
        "Prices.set_price(id)",
        "helper(id)",
        "later helper(id)",
        "later set_price(id)",
        "emit set_price(id)",
        'delegate("Prices", "set_price", id)',
        "[id] |> map(x => Prices.set_price(x))",
        "try { helper(id) }.error",
    ],
)
def test_no_kind_of_call_skips_a_role(call):
    assert codes_of(calling(call, "user", ", role(admin)")) == ["E550"]
    assert codes_of(calling(call, "user", "", cell="[role(admin)]")) == ["E550"]
    assert codes_of(calling(call, "role(admin)", ", role(admin)")) == []


@pytest.mark.parametrize(
    ("caller", "callee", "is_skipped"),
    [
        ("public", "user", True),
        ("role(a)", "user", False),
        ("user", "public", False),
        ("role(a)", "role(a, b)", False),
        ("role(a, b)", "role(a)", True),
        ("role(a), role(b)", "role(b)", False),
        ("role(a)", "role(a), role(b)", True),
        ("role(a)", "signed(pay)", True),
        ("signed(pay)", "user", True),
        ("signed(pay)", "signed(pay)", False),
    ],
)
def test_an_equal_or_stricter_rule_may_call(caller, callee, is_skipped):
    assert ("E550" in codes_of(calling("helper(id)", caller, f", {callee}"))) == is_skipped


def test_the_system_may_call_any_route():
    program = """cell A {
        memory { sweeps: List<Int> [persistent] }
        on sweep() [POST "/sweep", role(admin)] { sweeps.append(1) }
        on init() { later sweep() }
        every 1h { sweep() }
    }
    test "sweeps" { as_user("ann", ["admin"]) sweep() }"""
    assert codes_of(program) == []
