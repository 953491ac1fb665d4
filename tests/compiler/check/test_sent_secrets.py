"""E651: password hashes and stored secrets reach no client, but a token may reach its owner."""

import pytest

from somac.check import check
from somac.manifest import Manifest
from tests.support.programs import load_program

PROGRAM = """cell type User { name: String, team: String, login: String, password_hash: String }
cell type Key {
    owner: String, api_token: String, token_type: String, tokens: Int, pin: String [not_secret]
}
cell type Login { variants { Sso, Local { password: String } } }
cell type Card { number: String }
cell type Named { name: String }
cell type Listing { users: List<Named> }
cell A [user] {
    memory {
        users: Map<String, User>  keys: Map<String, Key>  hashes: Map<String, String>
        cards: Map<String, Card> [encrypted]  copies: Map<String, String>
        logins: Map<String, Login>
    }
    on join_us(name: String, password: String) [POST "/join"] {
        let hash = hash_password(password)
        users.set(name, { name, team: "", login: hash, password_hash: hash })
        hashes.set(name, hash)
    }
    on changes() [GET "/changes"] { sse("changed") }
    on _named(user: User) -> Named { { name: user.name } }
    on _key(id: String) -> Key { keys[id] ?? fail(404, "none") }
    on h(req: Request, id: String, token: String) %s
    %s
}"""


def errors_of(statements, head='[POST "/", effects]', more=""):
    text = PROGRAM % (f"{head} {{\n{statements}\n}}".replace("; ", "\n"), more)
    diagnostics = check(load_program(text), Manifest(), warns=False)
    return [d for d in diagnostics if d.code[0] != "N"]


def codes_of(*arguments):
    return [d.code for d in errors_of(*arguments)]


@pytest.mark.parametrize(
    "statements",
    [
        "users.values",
        "users[id]",
        "users[req.user]",
        "users[id]?.login",
        "hashes[id]",
        "hash_password(token)",
        "slice(users.values, 0, 2)",
        'users.values |> map(u => { ...u, team: "" })',
        'users.values |> map(u => without(u, "password_hash"))',
        'group_by(users.values, "team")',
        'stream_csv(users.values, "team.csv")',
        'stream_jsonl(keys.values, "keys.jsonl")',
        "response(201, { user: users[id] })",
        "to_json(keys.values)",
        'markup("<p>{_key(id).api_token}</p>")',
        'redirect("/keys/{url_encode(_key(id).api_token)}")',
        "fail(409, { taken: users[id] })",
        'require id == "" else 409 "it has {_key(id).api_token}"',
        'publish("other", users[id])',
        "emit changed(users[id])",
        "keys.values |> filter(k => k.owner != req.user)",
        "let mine = _key(req.user); keys.values |> filter(k => k.token_type == mine.token_type)",
        'split(copies[req.user] ?? "", ",") |> map(name => keys[name])',
        "logins.values",
        "let mine = _key(req.user); { type: mine.token_type, other: _key(id) }",
        'copies.set("a", _key(id).api_token); copies["a"]',
    ],
)
def test_a_secret_for_any_client_is_rejected(statements):
    assert codes_of(statements) == ["E651"]


@pytest.mark.parametrize(
    "statements",
    [
        "users.values |> map(u => { name: u.name, team: u.team })",
        'users.values |> map(u => without(u, "password_hash", "login"))',
        'users.values |> map(u => without(u, ["password_hash", "login"]))',
        'users.values |> map(u => { ...u, password_hash: "", login: "" })',
        'stream_csv(select(users.values, "name"), "team.csv")',
        "to_json(users.values |> map(u => _named(u)))",
        'agg(users.values, "team", "count")',
        "slice(users.values, 0, 2) |> map(u => u.name)",
        "{ count: len(users.values), names: users.keys }",
        "check_password(token, users[id]?.password_hash)",
        "let key = _key(id); [key.token_type, key.pin, to_string(key.tokens)]",
        "slice(_key(id).api_token, 0, 4)",
        "sha256(_key(id).api_token)",
        "try { _key(id).owner }",
        'http_request("GET", "https://a.example/?key={_key(id).api_token}").body',
        "emit internal(users[id])",
        "cards.values",
    ],
)
def test_the_other_fields_are_accepted(statements):
    assert codes_of(statements) == []


@pytest.mark.parametrize(
    ("statements", "more"),
    [
        ("keys[req.user]", ""),
        ("_key(req.user).api_token", 'on other(id: String) [GET "/other"] { _key(id).owner }'),
        ("keys.values |> filter(k => k.owner == req.user)", ""),
        ('let key = _key(id); require key.owner == req.user else 404 "none"; key', ""),
        ("keys[token]", ""),
        ("keys.values |> find(k => k.api_token == token)", ""),
        ('require check_password(token, hashes[id]) else 401 "no"; _key(id).api_token', ""),
        ("keys.values", 'policy "own" for k in keys { k.owner == caller.user }'),
        (
            'let key = { owner: id, api_token: "{uuid()}", token_type: "", tokens: 0, pin: "" }; '
            "keys.set(id, key); key",
            "",
        ),
        ('let made = "{uuid()}"; keys.set(made, { ..._key(id), api_token: made }); keys[made]', ""),
    ],
)
def test_its_owner_may_receive_a_token(statements, more):
    assert "E651" not in codes_of(statements, '[POST "/"]', more)


def test_a_policy_that_also_admits_everybody_makes_nobody_an_owner():
    policy = 'policy "listed" [read] for k in keys { k.owner == caller.user || k.tokens > 0 }'
    assert "E651" in codes_of("keys.values", '[POST "/"]', policy)


@pytest.mark.parametrize(
    ("statements", "result"),
    [
        ("users.values", "List<Named>"),
        ("users[id]", "Named?"),
        ("{ users: users.values }", "Listing"),
        ('if id == "" { return response(404, "none") }; users.values', "List<Named>"),
        ("response(201, users.values)", "Response<List<Named>>"),
    ],
)
def test_a_result_type_removes_the_secret(statements, result):
    assert codes_of(statements, f'-> {result} [POST "/"]') == []


def test_a_result_type_does_not_apply_to_a_download():
    assert codes_of("stream_csv(users.values)", '-> List<Named> [GET "/"]') == ["E651"]


def test_a_handler_may_reveal_the_fields_that_it_names():
    (error,) = errors_of("[keys[id], users[id]]")
    assert "`api_token` of 'keys'" in error.message
    assert "`password_hash` of 'users'" in error.message
    named = error.fix.split("`")[-2]
    assert codes_of("[keys[id], users[id]]", f'[GET "/", {named}]') == []
    assert codes_of("[keys[id], users[id]]", '[GET "/", reveals(api_token)]') == ["E651"]
