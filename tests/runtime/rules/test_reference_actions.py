"""Foreign keys with `set_null`, and those that refer to a unique field."""

import pytest
import trio

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover import prove
from somart import App, SomaError
from somart.core.context.call_context import SYSTEM, Identity
from tests.runtime.rules.read_counts import rows_read
from tests.runtime.schema.schema_programs import compiled

PRESS = """cell type User { email: String?, age: Int }
cell type Post { author: String, editor: Int?, reviewer: String? }
cell Shop {
    memory {
        users: Map<Int, User> [persistent, unique(email)]
        posts: Map<Int, Post> [persistent, references(author -> users.email, cascade),
            references(editor -> users, set_null), references(reviewer -> users.email, set_null)]
    }
    SCALE(users, posts)
    on enrol(id: Int, email: String?) { users.set(id, { email: email, age: 0 }) }
    on write(id: Int, author: String, editor: Int?, reviewer: String?) {
        posts.set(id, { author: author, editor: editor, reviewer: reviewer })
    }
    on leave(id: Int) { users.delete(id) }
    on listed() { posts.values |> map(p => [p.author, p.editor, p.reviewer]) }
}"""


def local(section=""):
    return PRESS.replace("SCALE(users, posts)", section)


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["node", "postgres", "shards"], indirect=True)
def test_deletions_clear_and_cascade(backend):
    async def test():
        async with backend.deploy(PRESS) as shop:
            for user in ((1, "ann"), (2, "bob"), (3, None)):
                await shop("enrol", *user)
            for post in ((1, "ann", 1, "bob"), (2, "bob", 1, "ann"), (3, "bob", 3, "bob")):
                await shop("write", *post)
            assert not await shop.accepts("write", 4, "eve", None, None)
            assert not await shop.accepts("enrol", 1, "anne")
            await shop("leave", 1)
            await shop("leave", 3)
            assert await shop("listed") == [["bob", None, None], ["bob", None, "bob"]]

    trio.run(test)


@pytest.mark.parametrize("kind", ["String", "UUID"])
def test_a_reference_to_a_field_reads_few_rows(kind):
    app = App(compiled(local().replace("String", kind)))
    names = [f"00000000-0000-4000-8000-{n:012}" for n in range(60)]
    for n, name in enumerate(names):
        app.call("Shop", "enrol", [n, name])
        app.call("Shop", "write", [n, names[0], None, None])
    for write in (
        ("users", "set", 0, {"email": names[0], "age": 1}),
        ("users", "set", 99, {"email": None, "age": 1}),
        ("posts", "set", 99, {"author": names[9], "editor": None, "reviewer": None}),
        ("users", "delete", 5),
    ):
        rows, is_accepted = trio.run(rows_read, app, *write)
        assert is_accepted
        assert rows < 20


def test_a_hidden_row_is_no_target_but_loses_its_reference():
    policies = """policy "self" for u in users { u.email == caller.user }
    policy "own" [except_cascade] for p in posts { p.author == caller.user }"""
    app = App(compiled(local(policies)))
    ann, bob = Identity.of({"user": "ann"}), Identity.of({"user": "bob"})
    app.call("Shop", "enrol", [1, "ann"], ann)
    app.call("Shop", "enrol", [2, "bob"], bob)
    with pytest.raises(SomaError, match=r"posts\.reviewer -> users\.email"):
        app.call("Shop", "write", [1, "ann", None, "bob"], ann)
    app.call("Shop", "write", [1, "ann", 2, "bob"], SYSTEM)
    app.call("Shop", "leave", [2], bob)
    assert app.call("Shop", "listed", [], ann) == [["ann", None, None]]


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("editor: Int?, reviewer: String? }", "editor: Int, reviewer: String? }", "`Int?`"),
        ("editor -> users", "_key -> users", "cannot change a key"),
        ("editor -> users", "editor -> users.age", "add `unique(age)`"),
        ("editor -> users", "editor -> users.email", "the same type"),
        ("author -> users.email", "author -> users.emial", "write `email`"),
    ],
)
def test_an_invalid_declaration(old, new, said):
    [error] = load_text(local().replace(old, new)).diagnostics
    assert said in error.message + error.fix


@pytest.mark.slow
@pytest.mark.parametrize("target", ["users", "users.number"])
def test_proofs_know_what_set_null_changes(target):
    source = """cell type User { number: Int }
    cell type Post { editor: Int?, words: Int }
    cell Shop {
        memory {
            users: Map<Int, User> [persistent, unique(number)]
            posts: Map<Int, Post> [persistent, references(editor -> TARGET, set_null)]
        }
        rule "edited" for p in posts { p.editor != () }
        rule "written" for p in posts { p.words > 0 }
        on add(id: Int) [POST "/a"] {
            users.set(id, { number: id })
            posts.set(id, { editor: id, words: 1 })
        }
        on leave(id: Int) [POST "/b"] { users.delete(id) }
    }"""
    program = load_text(source.replace("TARGET", target)).program
    proofs = prove(program, Manifest())
    assert (proofs["edited"].proved, proofs["written"].proved) == (False, True)
