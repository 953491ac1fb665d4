"""`references`: its syntax, restrict and cascade, its cost, and proofs in its presence."""

import pytest
import trio

from somac.check import check
from somac.formatter import format_text
from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover import prove
from somac.verify.prover.goals.program_model import ProgramModel
from somac.verify.prover.smt.solver import Solver
from somart import App
from tests.compiler.prove.soundness_trial import RandomRun
from tests.runtime.rules.read_counts import rows_read
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import changed, compiled
from tests.support.soak_cases import soak_count

BLOG = """cell type Post { author: String }
cell type Note { post: Int, reply_to: Int? }
cell Shop {
    memory {
        users: Map<String, Int> [persistent]
        bios: Map<String, String> [persistent, references(_key -> users, cascade)]
        posts: Map<Int, Post> [persistent, references(author -> users, cascade)]
        notes: Map<Int, Note> [references(post -> posts, cascade),
            references(reply_to -> notes, cascade), persistent]
        likes: Map<(String, Int), Int> [persistent, references(_key[1] -> posts, cascade)]
        pins: Map<String, Int> [persistent, references(_value -> posts, restrict)]
    }
    SCALE(users, posts, notes, likes)
    on enrol(name: String, post: Int) {
        posts.set(post, { author: name })
        users.set(name, 0)
        bios.set(name, "")
        likes.set((name, post), 1)
    }
    on note(id: Int, post: Int, to: Int?) { notes.set(id, { post: post, reply_to: to }) }
    on pin(post: Int) { pins.set("top", post) }
    on leave(name: String) {
        users.delete(name)
        sizes()
    }
    on sizes() { [bios.len, posts.len, notes.len, likes.len] }
}"""
LOCAL = BLOG.replace("SCALE(users, posts, notes, likes)", "")


@pytest.mark.parametrize("backend", ["node", "raft", "postgres", "shards"], indirect=True)
@pytest.mark.slow
def test_restrict_and_cascade(backend):
    async def test():
        async with backend.deploy(BLOG) as shop:
            await shop("enrol", "ann", 1)
            await shop("enrol", "bob", 2)
            for note in ((1, 1, None), (2, 2, 1), (3, 2, 2), (1, 1, 3), (4, 2, None)):
                await shop("note", *note)
            assert not await shop.accepts("note", 5, 9, None)
            assert not await shop.accepts("note", 5, 1, 9)
            await shop("pin", 1)
            assert not await shop.accepts("leave", "ann")
            assert await shop("sizes") == [2, 2, 4, 2]
            await shop("pin", 2)
            assert await shop("leave", "ann") == await shop("sizes") == [1, 1, 1, 1]

    trio.run(test)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("references(_key[1]", "retain(1d), references(_key[1]", "retains its entries"),
        ("restrict)]", 'restrict)] invariant _slot_name != "bios" || bios.len > 0', "invariant"),
    ],
)
def test_a_cascade_respects_the_slots_that_it_reaches(old, new, message):
    caught = LOCAL.replace("users.delete(name)", "return try { users.delete(name) }.error")
    app = App(compiled(caught.replace(old, new)))
    app.call("Shop", "enrol", ["ann", 1])
    assert message in app.call("Shop", "leave", ["ann"])
    assert app.call("Shop", "sizes") == [1, 1, 0, 1]


def test_the_generated_rules_cause_no_diagnostics():
    found = check(load_text(LOCAL).program, Manifest())
    assert not [one for one in found if one.code != "A439" and 5 < one.span.line < 12]


def test_formatting():
    text = "cell A { memory { a: Map<String, Int> [references( _key [ 1 ]->b,cascade )] } }"
    assert "[references(_key[1] -> b, cascade)]" in format_text(text).text


@pytest.mark.parametrize(
    ("written", "said"),
    [
        ("autor -> users", "write `author`"),
        ("author -> user", "write `users`"),
        ("author -> users, nullify", "unknown action"),
        ("author -> posts", "`author` is String, but the keys of 'posts' are Int"),
        ("author -> likes", "has tuple keys"),
        ("_key[0] -> users", "its keys have no `_key[0]`"),
    ],
)
def test_an_invalid_declaration(written, said):
    loaded = load_text(LOCAL.replace("author -> users, cascade", written))
    [found] = loaded.diagnostics
    assert (found.code, found.span.line) == ("E117", 7)
    assert said in found.message + found.fix


ORDERS = """cell type Order { customer: String }
cell Shop {
    memory {
        customers: Map<String, Int> [persistent]
        orders: Map<String, Order> [persistent DECLARED]
    }
    SCALE(customers, orders)
    RULE
    on fill(from: Int, to: Int) {
        customers.set("big", 0)
        for i in range(from, to) { orders.set(i, { customer: "big" }) }
    }
}"""
SPELLINGS = {
    "declared": ORDERS.replace("RULE", "").replace(
        "DECLARED", ", references(customer -> customers)"
    ),
    "rule": ORDERS.replace("DECLARED", "").replace(
        "RULE", 'rule "r" [enforced] !orders.has(_id) || customers.has(orders[_id].customer)'
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "sizes", [(20, 100), pytest.param((1000, 100_000), marks=pytest.mark.soak)]
)
@pytest.mark.parametrize("spelling", SPELLINGS)
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_foreign_key_reads_the_same_rows_whatever_is_stored(backend, spelling, sizes):
    writes = [
        ("customers", "set", "new", 0),
        ("customers", "set", "big", 1),
        ("orders", "set", "o", {"customer": "big"}),
        ("orders", "set", "p", {"customer": "gone"}),
        ("customers", "delete", "new"),
        ("customers", "delete", "big"),
    ]

    async def test():
        found = []
        async with backend.deploy(SPELLINGS[spelling]) as shop:
            for start, end in zip((0, *sizes), sizes, strict=False):
                for first in range(start, end, 500):
                    await shop("fill", first, min(end, first + 500))
                found.append([await rows_read(shop.app, *one) for one in writes])
        return found

    small, large = trio.run(test)
    assert small == large
    assert [accepted for _, accepted in large] == [True, True, True, False, True, False]
    assert max(rows for rows, _ in large) < 50


TREE = """cell type Row { up: String }
cell Shop {
    memory {
        a: Map<String, Int> [persistent]
        b: Map<String, Row> [persistent, references(up -> a, cascade)]
        c: Map<String, Row> [persistent, references(up -> PARENT, cascade)]
        seen: Map<String, Int> [persistent]
    }
    rule "b stays" !seen.has(_id) || b.has(_id)
    rule "c stays" !seen.has(_id) || c.has(_id)
    rule "c has b" !c.has(_id) || b.has(c[_id].up)
    on add(id: String) { a.set(id, 1)  b.set(id, { up: id })  c.set(id, { up: id })
        seen.set(id, 1) }
    on drop(id: String) { DELETION }
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("parent", "deletion", "proved"),
    [
        ("b", "a.delete(id)", {"c has b"}),
        ("b", "for k in a.keys { a.delete(k) }", {"c has b"}),
        ("b", "a.delete(id)  seen.delete(id)", {"b stays", "c stays", "c has b"}),
        ("c, cascade), references(up -> a", "a.delete(id)", set()),
    ],
)
def test_the_prover_knows_what_a_cascade_deletes(parent, deletion, proved):
    text = TREE.replace("PARENT", parent).replace("DELETION", deletion)
    proofs = prove(load_text(text).program, Manifest())
    found = {name for name, proof in proofs.items() if proof.proved and "->" not in name}
    assert proved <= found <= proved | {"c has b"}


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [2, soak_count(60)])
@pytest.mark.parametrize("parent", ["b", "c, cascade), references(up -> a"])
def test_the_formulas_of_a_cascade_admit_what_the_runtime_does(parent, seeds):
    changes = {
        "Shop": "Random",
        "PARENT": parent,
        "DELETION }": "a.delete(id) } on move(id: String, other: String) { "
        "b.set(id, { up: other }) }",
    }
    model = ProgramModel(load_text(changed(TREE, changes)).program, Manifest())
    solver = Solver()
    assert not [error for seed in range(seeds) for error in RandomRun(model, solver, seed).errors()]
