"""`Cell.slot` names the slot of that cell, wherever a slot is named."""

import json
import re
from pathlib import Path

import pytest

from somac.codegen import generate
from somac.data.export.declarations import slot_table, with_constraints
from somac.eval_compiler import compile_code
from somac.load import load, load_text
from somac.lsp.indexer import build_symbol_index
from somac.manifest import Manifest
from somac.resolve.annotations.scale_settings import shards_of
from somart.core.model.stored_types import parse_type
from somart.core.schema.model import schema_of
from tests.support.programs import compile_file

pytestmark = pytest.mark.slow

OWNER = """cell %s {
    memory {
        tags: Map<Int, Tag> [persistent, unique(code)]
        log: List<Int> [persistent]
    }
    %s
}
"""


def source(app, blog="", shop=""):
    """Return a program in which `Blog` and then `Shop` have the same slots."""
    owners = OWNER % ("Blog", blog) + OWNER % ("Shop", shop)
    return f"cell type Tag {{ code: String }}\n{owners}cell App {{\n{app}\n}}\n"


def errors(project):
    return [d for d in project.diagnostics() if d.severity.name == "ERROR"]


def test_reads_and_writes_reach_the_named_slot(project):
    app = """memory { tags: Map<Int, Int> [persistent] }
    on run() {
        Shop.tags.set(1, { code: "a" })
        Shop.log.append(7)
        let tags = Shop.tags.values |> filter(tag => tag.code == "a")
        App.tags.set(1, 5)
        let counts = "{Shop.tags.len} {Blog.tags.len}"
        return [Shop.tags[1]?.code, Shop.log[0], Shop.log.values, len(tags), App.tags[1], counts]
    }"""
    assert project.write({"main": source(app)}).run() == ["a", 7, [7], 1, 5, "1 0"]


def test_a_handler_may_have_the_name_of_a_slot(project):
    app = "on run() { [Shop.tags(1), [2] |> map(Shop.tags), Shop.tags.len] }"
    project.write({"main": source(app, shop="on tags(n: Int) { n + 1 }")})
    assert project.run() == [2, [3], 0]


@pytest.mark.parametrize(
    ("app", "text"),
    [
        ("on f() { tags.len }", "write `Blog.tags` or `Shop.tags`"),
        ("memory { a: Map<Int, Int> [references(_value -> tags)] }", "`Blog.tags` or `Shop.tags`"),
        ("on f() { Shop.tagz.len }", "cell 'Shop' has no slot 'tagz' write `Shop.tags`"),
        ("on f() { Shop.tags }", "call a method of slot 'Shop.tags'"),
        ("memory { a: Map<Int, Int> [references(_value -> Shop.tagz)] }", "write `Shop.tags`"),
        ('rule "r" for tag in Shop.tagz { true }', "write `Shop.tags`"),
        ('policy "p" for tag in Shop.tags { true }', "in the cell of its slot"),
        ("migrate 1 { drop Shop.tags }", "a migration of its own cell"),
        ("migrate 1 { convert Shop.tags(tag: Tag) { tag } }", "slot of this cell"),
        ("scale { replicas: 3, shard: Shop.tags }", "shard 'Shop.tags'"),
        ("on f() [role(Shop.tags)] { 1 }", "without a dot"),
    ],
)
def test_a_wrong_name_is_an_error_with_a_way_out(project, app, text):
    project.write({"main": source(app)})
    assert text in "\n".join(f"{error.message} {error.fix}" for error in errors(project))


def test_a_qualified_name_has_the_rights_of_the_bare_one(project):
    shop = "cell Shop { memory { a: Map<Int, Int> [private]  _b: Map<Int, Int> } }"
    main = """use shop
    cell App { on f(a: Int, _b: Int) { Shop.a.len + shop.Shop._b.len + a + _b } }
    test "tests may" { assert Shop.a.len + Shop._b.len == 0 }"""
    codes = project.write({"main": main, "shop": shop}).codes()
    assert (codes.count("E209"), codes.count("W036")) == (1, 1)


REFERRER = """memory {
        by_key: Map<Int, Int> [persistent, references(_value -> Shop.tags, cascade)]
        by_code: Map<Int, String> [persistent, references(_value -> Shop.tags.code, cascade)]
    }
    on fill() {
        for id in [1, 2] { Blog.tags.set(id, { code: "{id}" }) }
        Shop.tags.set(1, { code: "1" })
        by_key.set(1, 1)
        by_code.set(1, "1")
    }
    on wrong_key() { by_key.set(2, 2) }
    on wrong_code() { by_code.set(2, "2") }
    on in_blog() { Blog.tags.delete(1) }
    on in_shop() { Shop.tags.delete(1) }
    on run() { by_key.len + by_code.len }"""


def test_a_foreign_key_refers_to_the_named_slot(project):
    project.write({"main": source(REFERRER)}).soma("run", "fill")
    for handler in ("wrong_key", "wrong_code"):
        assert "foreign key" in project.attempt("run", handler)[2]
    project.soma("run", "in_blog")
    assert project.run() == 2
    project.soma("run", "in_shop")
    assert project.run() == 0


def test_a_policy_reads_and_guards_the_named_slots(project):
    shop = 'policy "listed" for (id, tag) in Shop.tags { Blog.tags.has(id) }'
    app = """on fill() {
        for id in [1, 2, 3] { Shop.tags.set(id, { code: "{id}" }) }
        for id in [2, 4] { Blog.tags.set(id, { code: "{id}" }) }
    }
    on seen() [user] { [Shop.tags.keys, Blog.tags.keys] }"""
    main = source(app, shop=shop).replace("Int> [persistent]", "Int> [public]")
    project.write({"main": main.replace("unique(code)", "unique(code), public", 1)})
    project.soma("run", "fill")
    assert json.loads(project.soma("run", "seen", "--user", "ann")) == [[2], [2, 4]]


def test_verify_tells_namesakes_apart(project):
    main = """cell Blog { memory { stock: Map<Int, Int> [persistent] } }
    cell Shop { memory { stock: Map<Int, Int> [persistent] } }
    cell App {
        on good(id: Int) { Blog.stock.set(id, 1) }
        on bad(id: Int) { Shop.stock.set(id, (Shop.stock[id] ?? 0) - 1) }
        rule "blog rows" for n in Blog.stock { n > 0 }
        rule "shop rows" for n in Shop.stock { n > 0 }
        rule "blog changes" for old -> new in Blog.stock { new == 1 }
        rule "shop changes" for old -> new in Shop.stock { old == () || old == new }
        rule "blog values" for n in Blog.stock { n == 1 }
        rule "shop values" [scan] Shop.stock.len <= Blog.stock.len
    }"""
    code, out, _ = project.write({"main": main}).attempt("verify")
    verdicts = set(re.findall(r"(?m)^\W*([✓✗]).*?(blog|shop) (rows|changes|values)", out))
    assert code == 1
    assert verdicts == {
        (mark, cell, rule)
        for mark, cell in (("✓", "blog"), ("✗", "shop"))
        for rule in ("rows", "changes", "values")
    }, out


EVERYWHERE = """use lib
cell App {
    memory {
        uses: Map<Int, Int> [persistent, references(_value -> Shop.tags)]
        users: Map<String, Int> [persistent, public]
        invariant Shop.tags.len < 100
    }
    scale { replicas: 3, consistency: strong, shard: App.uses }
    migrate 1 { convert App.uses(old: Int) { old + 1 } }
    policy "tagged" [any_caller] for tag in App.uses { Shop.tags.has(tag) }
    rule "coded" [enforced] for tag in Shop.tags { tag.code != "" }
    state review [rows(App.uses)] {
        initial: fresh
        fresh -> open
        open -> closed
    }
    after 1d in open { Shop.tags.delete(1) }
    workflow sweep(id: Int) [rows(App.uses)] {
        Shop.tags.delete(id)
        step counting: note("{Shop.tags.len}")
        step waiting: until Shop.tags.has(id)
        if Shop.tags.len > 1 { Shop.tags.delete(id) }
    }
    on note(text: String) { print(text) }
    on clear() { each 10 id in Shop.tags.keys { Shop.tags.delete(id) } }
    on find(tag: Tag) [POST "/find", user] {
        later clear() [row Shop.tags[1]]
        publish("asked", tag) [row tag of Shop.tags]
        return Shop.tags.values |> filter(other => other.code == tag.code) |> take(3)
    }
}
"""
SHOP = """cell type Tag { code: String }
cell Shop {
    memory { tags: Map<Int, Tag> [persistent] }
    scale { replicas: 3, consistency: strong }
    policy "own" for tag in tags { tag.code == caller.user }
}
"""
BLOG = "cell Blog [local] { memory { tags: Map<String, Int> [ephemeral, public] } }"


def generated_code(project):
    """Return the code of `App` and `Shop`, which declares all that is stored, without comments."""
    assert errors(project) == []
    modules = generate(load("main.cell").program, Manifest()).modules
    texts = (module.text for module in modules if re.search("app|shop", module.filename))
    texts = (re.sub('(condition|source)=".*?"', "", text) for text in texts)  # quoted in errors
    return [line for text in texts for line in text.split("\n") if not re.match(r' *[#"]', line)]


def test_qualifying_a_name_changes_no_digest_title_or_index(project):
    project.write({"main": re.sub(r"(Shop|App)\.", "", EVERYWHERE), "lib/shop": SHOP})
    before = generated_code(project)
    assert generated_code(project.write({"main": EVERYWHERE})) == before
    # Only unfinished runs and loops must tell the slot from a new namesake.
    changed = {*generated_code(project.write({"lib/blog": BLOG}))} - {*before}
    assert changed
    assert all(re.search(r"[0-9a-f]{8}", line) for line in changed), changed


@pytest.mark.parametrize(
    ("code", "finding"),
    [
        (
            "on clear() { each 9 id in Blog.tags.keys { Blog.tags.delete(id) } }\n"
            "on begin() { later clear() }",
            "a half-finished `each` of 'clear' in 'App' cannot continue",
        ),
        (
            "workflow flow(id: Int) {\n"
            "Blog.log.append(id)  undo { Blog.tags.delete(id) }  step waiting: sleep 1d }",
            "that may not undo their work",
        ),
    ],
)
def test_unfinished_work_does_not_continue_with_the_slot_of_another_cell(project, code, finding):
    project.write({"old": source(code), "main": source(code.replace("Blog.", "Shop."))})
    assert finding in project.attempt("migrate", "--check", "old.cell", "main.cell").output


def test_the_editor_finds_each_use_and_the_formatter_keeps_it(project):
    project.write({"main": EVERYWHERE, "lib/shop": SHOP, "lib/blog": BLOG}).soma("fmt", "main.cell")
    uses = list(re.finditer(r"(Shop|App)\.(\w+)", Path("main.cell").read_text()))
    assert len(uses) == EVERYWHERE.count("Shop.") + EVERYWHERE.count("App.")
    index = build_symbol_index(load("main.cell").program)
    for use in uses:
        cell, slot = (index.at("main.cell", use.start(part) + 1) for part in (1, 2))
        assert slot, use.string[use.start() - 20 : use.end()]
        assert (cell.symbol.name, slot.symbol.owner, slot.symbol.name) == use.group(1, 1, 2)


def test_a_top_level_shard_names_one_of_two_slots(project):
    project.write({"main": "scale { replicas: 3, shard: Shop.tags }\n" + source("")})
    assert "E160" not in project.codes()
    assert [shards_of(cell) for cell in load("main.cell").program.live] == [(), ("tags",), ()]


def test_first_login_takes_a_qualified_slot():
    text = "cell A { memory { users: Map<String, Int> } on f(c: Caller) [first_login(%s)] { 1 } }"
    programs = (load_text(text % name).program for name in ("users", "A.users"))
    bare, qualified = (program.handlers["f"][0][1].body for program in programs)
    assert bare == qualified


def test_migrate_converts_only_the_named_slot(project):
    project.write({"main": source("")}).soma("migrate", "--write")
    project.attempt("migrate", "--write", "--convert", "Shop.tags")
    assert [file.name[:4] for file in Path("migrations").iterdir()] == ["shop"]


def test_an_export_declares_the_foreign_key_to_the_named_slot(project):
    project.write({"main": source(REFERRER)})
    schema = schema_of(compile_file("main.cell"))
    table = slot_table("App.by_key", parse_type("Map<Int, Int>"))
    (reference,) = with_constraints(table, schema, "App.by_key").references
    assert reference.target == "Shop.tags"


def test_eval_links_the_files_as_the_node_does(project):
    module = "cell type Tag { code: String }\n" + OWNER
    handler = "on first(tag: Tag) -> Tag { tags[1] ?? tag }"
    files = {f"lib/{name.lower()}": module % (name, handler) for name in ("Blog", "Shop")}
    project.write({**files, "main": "use lib"})
    spec = compile_file("main.cell")
    compiled = compile_code(
        {
            "code": 'first(Shop.tags[1] ?? shop.Tag { code: "a" })',
            "cell": "",
            "write": False,
            "variables": [],
            "sources": spec.source_map.sources,
            "links": json.loads(json.dumps(spec.file_links)),
            "cells": [cell.soma_name for cell in spec.cells],
            "runtime": "somart",
        }
    )
    assert "from .types import ShopTag" in compiled["python"]
    assert "calling Shop.first. Write Blog.first or Shop.first" in compiled["warnings"]
