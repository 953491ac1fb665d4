"""The places that a value comes from, by field and by call."""

import pytest

from somac.flow.origins import OriginFinder, Role
from somac.flow.term_graph import term_graph
from somac.flow.terms import Origin, Step
from somac.flow.texts import CONTENT
from somac.frontend import nodes as n
from somac.load import load_text

PROGRAM = """cell type User { name: String, pin: String, age: Int }
cell A {
    memory { users: Map<Int, User>  kept: Map<Int, Any> }
    on _same(value: Any) { value }
    on _applied(f: Any, value: Any) { f(value) }
    on go(id: Int) { let user = users[id] ?? fail(404, "no user"); %s }
}"""


def role_of(origin: Origin) -> Role:
    """The sources are `uuid()`, and the `pin` and the `age` of a stored user."""
    slot = origin.mark.slot
    if slot and slot.name == "users":
        is_source = any(origin.overlaps((Step.ANY, field)) for field in ("pin", "age"))
        return Role.SOURCE if is_source else Role.CLEAN
    return Role.SOURCE if origin.mark.builtin == "uuid" else Role.PASSAGE


def printed(statements: str):
    """Return the term of the argument of the last `print`."""
    loaded = load_text((PROGRAM % statements).replace("; ", "\n"))
    assert loaded.program, loaded.diagnostics
    graph = term_graph(loaded.program)
    return [
        graph.term(body, node.args[0])
        for body in graph.bodies
        for node in graph.effects.resolution.nodes(body)
        if isinstance(node, n.Call) and node.name == "print"
    ][-1]


def places(origins: list[Origin]) -> list[str]:
    return sorted({origin.mark.node.span.text for origin in origins})


WAYS = [
    "let y = X; print(y)",
    "print({ a: X, b: user.pin }.a)",
    "let f = v => v; f(user.pin); print(f(X))",
    "_same(user.pin); print(_same(X))",
    "_applied(v => v, user.pin); print(_applied(v => v, X))",
    "later _use({ a: X, b: user.pin }) }; on _use(r: Any) { print(r.a)",
    "kept.set(id, { a: X, b: user.pin }) }; on use() { print(kept[1].a)",
]


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(
    ("value", "sources"), [("uuid()", ["uuid()"]), ("user.pin", ["users[id]"]), ("user.name", [])]
)
def test_a_value_has_its_own_sources_and_not_its_neighbours(way, value, sources):
    assert places(OriginFinder(role_of).origins(printed(way.replace("X", value)))) == sources


@pytest.mark.parametrize(
    ("value", "is_unchanged", "is_derived"),
    [
        ("user", True, True),
        ("[{ user }]", True, True),
        ("users.values", True, True),
        ("users.keys", False, False),
        ('{ ...user, pin: "", age: 0 }', False, False),
        ('{ ...{ ...user, pin: "" }, age: 0 }', False, False),
        ('{ ...user, name: "" }', True, True),
        ('without(user, "pin", "age")', False, False),
        ('users.values |> select("name")', False, False),
        ("users.values |> map(u => u.name)", False, False),
        ("to_json(user)", False, True),
        ("user.age * 2", False, True),
        ("sha256(user.pin)", False, False),
        ('user.pin == "1"', False, False),
        ('if user.pin == "1" { "a" } else { "b" }', False, False),
        ('http_request("GET", "https://a.example", { headers: { key: user.pin } })', False, False),
        ('http_request("POST", "https://a.example", { body: user.pin })', False, True),
    ],
)
def test_the_sources_at_any_depth(value, is_unchanged, is_derived):
    term = printed(f"print({value})")
    derived = OriginFinder(role_of, follows_operations=True, cleaners=frozenset({"sha256"}))
    assert bool(OriginFinder(role_of).origins(term, CONTENT)) == is_unchanged
    assert bool(derived.origins(term, CONTENT)) == is_derived


@pytest.mark.parametrize(
    ("value", "is_always"),
    [
        ("uuid()", True),
        ("if id > 0 { uuid() } else { user.pin }", True),
        ('if id > 0 { uuid() } else { "a" }', False),
        ('uuid() + "a"', False),
        ("id", False),
    ],
)
def test_a_value_that_may_be_anything_else_has_no_only_origins(value, is_always):
    assert (OriginFinder(role_of).only_origins(printed(f"print({value})")) is not None) == is_always


def test_a_match_may_have_hundreds_of_arms():
    arms = " ".join(f'{at} -> "a"' for at in range(400))
    term = printed(f"print(match id {{ {arms} _ -> uuid() }})")
    assert places(OriginFinder(role_of).origins(term)) == ["uuid()"]
