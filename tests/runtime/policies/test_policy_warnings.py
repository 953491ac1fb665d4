"""What `check` reports about open slots, cascades, claims and audiences."""

import re

import pytest

from somac.check.storage.shard_routing import routings
from somac.formatter import format_text
from tests.runtime.policies.policy_diagnostics import OWN, loaded, reported


def program(text, types=""):
    return f"""cell type Doc {{ owner: String }} cell type Note {{ doc: Int, owner: String }}
    {types}
    cell A {{
        memory {{ docs: Map<Int, Doc> [persistent]  usage: Map<String, Int> [persistent] }}
        policy "own" for d in docs {{ d.owner == caller.user }}
        policy "usage" for (user, n) in usage {{ user == caller.user }}
        on live() [GET "/live", user] {{ sse("other") }}
        on erase(id: Int) [POST "/erase", user] {{ docs.delete(id) }}
        on _idle() {{ progress("p", 1) }}
        every 1h {{ later _idle() [public] }}
        {text}
    }}"""


def route(body):
    return f'on f(id: Int, name: String) [POST "/f", user, scan] {{\n{body}\n}}\n'


def cascade(policy):
    slot = "notes: Map<Int, Note> [persistent, references(doc -> docs, cascade)]"
    return f'memory {{ {slot} }} policy "any" for n in notes {{ true }} policy "p"{policy}'


@pytest.mark.parametrize(
    "text",
    [
        "memory { a: Map<Int, Int> [persistent«, public»] b: Map<Int, Int>« [public]» }",
        cascade(" [delete«, except_cascade»] for n in notes { false }"),
        cascade('« [except_cascade]» for n in notes { contains(caller.roles, "admin") }'),
        cascade(" for n in notes { n.owner == caller.user }"),
        cascade(' [write] for n in notes { n.owner == "" || docs[n.doc]?.owner == caller.user }'),
        route('publish("e", name)« [public]»'),
        route('publish("e", docs[id]?.owner)« [row docs[id]]»'),
        route('publish("e", [docs[id], usage[name]])« [row docs[id], row usage[name]]»'),
        route('publish("e", docs[id]) [to name«, row docs[id]»]'),
        route("docs.delete(id)\nemit e(id)« [row docs[id]]»"),
        route("""let doc = { owner: name }
            docs.set(next_id(), doc)
            usage.set(name, 1)
            publish("e", { kind: "new", doc })« [row doc of docs]»"""),
        route('progress("p", 1)« [caller]»'),
        route("later erase(id)« [row docs[id]]»"),
        route('later erase(id) [unique "erase {id}"«, row docs[id]»]'),
        route("later _idle()« [caller]»"),
        route("later _mail(name)") + "on _mail(to: String) [outside] { print(to) }",
    ],
)
def test_only_the_author_can_add_the_marked_grant(text):
    before, after = (program(re.sub("«(.*?)»", marked, text)) for marked in ("", r"\1"))
    errors = reported(before)
    assert bool(errors) == (before != after)
    assert not any(error.edits for error in errors)
    for grant in re.findall("«(.*?)»", text):
        assert any(grant.strip(", ").strip("[]") in error.fix for error in errors)
    assert reported(format_text(after).text) == []


@pytest.mark.parametrize(
    "text",
    [
        route('publish("e", [docs[id], docs.len])'),
        route("later _sum(id) [unique id]") + "on _sum(id: Int) { [docs[id], usage.values] }",
    ],
)
def test_no_fix_shows_other_rows_to_the_readers_of_one(text):
    (error,) = reported(program(text))
    assert (error.code, "row slot[key]" in error.fix) == ("W257", True)


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ('publish("e", 1) [row id]', "names no row"),
        ('publish("e", 1) [row id of dosc]', "names no row"),
        ('publish("e", 1) [row id of usage]', "needs the key"),
        ('publish("e", 1) [row id of docs]', "Doc"),
        ('publish("e", 1) [row docs[next_id()]]', "side effects"),
        ('publish("e", 1) [row docs[di]]', "di"),
        ('publish("e", 1) [row docs[name]]', "Int"),
        ("later _idle() [caller, row docs[id]]", "cannot be combined"),
    ],
)
def test_invalid_audiences(body, message):
    assert any(
        message in x.message and x.severity.name == "ERROR" for x in reported(program(route(body)))
    )


@pytest.mark.parametrize("marks", ["", "[public]"])
@pytest.mark.parametrize(
    ("fields", "condition", "message"),
    [
        ("", "d.owner == caller.claims.name", "cell type Claims { name: String }"),
        ("name: String", "d.owner == caller.claims.nmae", "nmae"),
        ("name: Int", "d.owner == caller.claims.name", "Int"),
        ("name: Int?", "d.owner != caller.claims.name", "Int"),
        ("ids: List<Int>", "contains(caller.claims.ids, d.owner)", "Int"),
    ],
)
def test_mistyped_claims(marks, fields, condition, message):
    policy = f'policy "c" {marks} for d in docs {{ {condition} }}'
    source = program(policy, fields and f"cell type Claims {{ {fields} }}")
    assert any(message in f"{item.message} {item.fix}" for item in reported(source))


@pytest.mark.parametrize(
    ("body", "reason"),
    [("later one(id) [row docs[id]]", 'policy "w"'), ('docs.set(id, { owner: "" })', "state")],
)
def test_shard_routing_includes_kept_rights_and_ended_states(body, reason):
    shards, condition = (
        ("seats", "true") if reason == "state" else ("docs, seats", 'seats.has("a")')
    )
    text = f"""scale {{ replicas: 1, shard: {shards}, consistency: strong }} {OWN}
        policy "w" [write] for d in docs {{ {condition} }}
        state s [rows(docs)] {{ initial: a  a -> b }}
        on one(id: Int) {{ {body} }}"""
    assert reason in routings(loaded(text).program)[0].reason


def test_a_helper_that_is_copied_for_a_policy_keeps_its_diagnostics():
    text = """policy "c" for d in docs { _same(usage[d.owner], caller) }
        on _same(level: Int?, req: Request) -> Bool { level == req.claims.level || _ok(req.user) }
        on _ok(user: String) -> Bool { user == "" }"""
    source = program(text, "cell type Claims { level: Int? }")
    assert reported(source) == []
    assert len(reported(source.replace("|| _ok", "|| _missing"))) == 1
