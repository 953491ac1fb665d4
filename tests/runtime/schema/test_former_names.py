"""`[was old]` and the defaults of fields: both versions of a program use the same rows."""

import pytest

from somac.check import check
from somac.formatter import format_text
from somac.frontend.parser import parse
from somac.frontend.source import Source
from somac.load import load_text
from somac.manifest import Manifest
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.bus.program_fingerprint import digests_of
from somart.core.errors import SomaError
from somart.core.executor.job_binding import arguments_for, find_handler
from somart.core.txn.outbox.job_outbox import decode_job
from somart.core.validation.handler_signature import ContractRegistry
from tests.runtime.schema.schema_programs import changed, compiled, started
from tests.support.module_printer import print_module

OLD = """
cell type Role { variants { Guest Admin(Int) } }
cell type Link { url: String }
cell type User { mail: String, bio: String, links: List<Link>, role: Role }
cell People {
    memory { users: Map<String, User> [persistent, unique(mail)] }
    state account { fresh -> flagged -> banned }
    scale { replicas: 1 }
    on put(id: String, address: String) {
        let link = Link { url: id }
        users.set(id, User { mail: address, bio: "b{id}", links: [link], role: Admin(1) })
    }
    on fill(n: Int) { for i in range(0, n) { put("k{i}", "m{i}") } }
    on one(id: String) { users.get(id) }
    on find(text: String) { users.values |> filter(u => u.bio == text) |> map(u => u.mail) }
    on last() { users.values |> sort_by("bio", "desc") |> take(1) |> map(u => u.bio) }
    on held() { users.values |> filter(u => get_status(u.mail) == "flagged") |> map(u => u.bio) }
    on shout() { each 2 u in users.values { users.set(u.links[0].url, { ...u, bio: "!" }) } }
    on flag(id: String) { transition(id, "flagged") }
    on ban(id: String) { transition(id, "banned") }
    on plan(id: String) { later greet(users.get(id)) [in 1h] }
    on unplan(id: String) { cancel greet(users.get(id)) }
    on greet(user: User) { user.bio }
}
"""
NEW = changed(
    OLD,
    {
        **{"bio": "about", "about: String": "about: String [was bio]"},
        **{"mail": "email", "email: String": "email: String [was mail]"},
        **{"url": "href", "href: String": "href: String [was url]"},
        **{"Admin": "Owner", "Owner(Int)": "Owner(Int) [was Admin]"},
        **{"User": "Person", "type Person": "type Person [was User]"},
        **{"users": "members", "[persistent": "[was users, persistent"},
        **{"flagged": "reported", "account {": "standing [was account] { reported [was flagged]"},
        **{"greet": "hail", "hail(user: Person)": "hail(user: Person) [was greet]"},
        "cell People": "cell Folk [was People]",
    },
)
DEFAULTS = changed(
    OLD,
    {
        "role: Role }": 'role: Role, lang: String = "en", tags: List<String> = [] }',
        "    on flag": """
    on speak(id: String, lang: String) { users.set(id, { ...users.get(id), lang: lang }) }
    on speakers(lang: String) { users.values |> filter(u => u.lang == lang) |> len() }
    on take_in(user: User) { user }
    on flag""",
    },
)
MANY = 300  # enough for the indexes to be used


def test_renamed_declarations_read_and_write_the_rows_of_the_old_version(tmp_path):
    with started(tmp_path, OLD) as app:
        app.call("People", "fill", [MANY])
        app.call("People", "flag", ["m7"])
    with started(tmp_path, NEW) as app:
        person = app.call("Folk", "one", ["k1"])
        assert (person["about"], person["role"].name) == ("bk1", "Owner")
        assert person["links"] == [{"href": "k1"}]
        assert app.call("Folk", "find", ["bk2"]) == ["m2"]
        assert app.call("Folk", "last") == ["bk99"]
        assert app.call("Folk", "held") == ["bk7"]
        with pytest.raises(SomaError, match=r"unique\(email\)"):
            app.call("Folk", "put", ["x", "m3"])
        app.call("Folk", "put", ["x", "mx"])
        app.call("Folk", "flag", ["mx"])
        assert app.call("Folk", "ban", ["m7"])["from"] == "reported"
        history = app.Folk.standing.entities.history(app.engine.hints(), "m7")
        assert [step.state for step in history] == ["reported", "banned"]
    with started(tmp_path, OLD) as app:
        assert app.warnings == []
        assert app.call("People", "held") == ["bx"]
        assert app.call("People", "one", ["x"])["role"].name == "Admin"


def test_renamed_fields_keep_their_indexes_and_their_cluster(monkeypatch):
    old, new = compiled(OLD), compiled(NEW)
    assert digests_of(old) == digests_of(new)
    declared = []
    monkeypatch.setattr(StandaloneEngine, "index", lambda _, *args: declared[-1].update(args[1]))
    for spec in (old, new):
        declared.append(set())
        spec.app_class(spec).close()
    assert declared[0] == declared[1]
    columns = {(*index.fields, bool(index.machine)) for index in declared[0]}
    assert columns >= {("bio", False), ("mail", False), ("mail", True)}


def test_each_reads_translated_rows_again(tmp_path):
    with started(tmp_path, NEW) as app:
        app.call("Folk", "fill", [5])
        app.call("Folk", "shout")
        assert len(app.call("Folk", "find", ["!"])) == 5


def test_a_waiting_job_finds_its_renamed_handler_and_can_be_cancelled(tmp_path):
    with started(tmp_path, OLD) as app:
        app.call("People", "put", ["a", "ma"])
        app.call("People", "plan", ["a"])
    with started(tmp_path, NEW) as app:
        app.call("Folk", "plan", ["a"])
        (outbox,) = app.outboxes.values()
        jobs = [decode_job(entry.value) for _, entry in app.engine.hints().scan(outbox)]
        assert {(job.queue, job.args[0]["bio"]) for job in jobs} == {("People.greet", "ba")}
        info, _ = find_handler(app, jobs[0], jobs[0].runs)
        assert app.call("Folk", info.name, arguments_for(app, jobs[0], info)) == "ba"
        app.call("Folk", "unplan", ["a"])
        assert [entry.value["cancelled"] for _, entry in app.engine.hints().scan(outbox)] == [1, 1]


def test_a_cell_can_be_merged_into_another(tmp_path):
    old = """cell A { memory { rows: Map<String, Int> [persistent] }
        on add() { rows.set(next_id(), 1)  rows.keys } }"""
    new = changed(
        old, {"A": "B", "persistent": "persistent, was A.rows", ") { r": ") [was A.add] { r"}
    )
    with started(tmp_path, old) as app:
        app.call("A", "add")
    with started(tmp_path, new) as app:
        assert app.call("B", "add") == ["1", "2"]


@pytest.mark.slow
def test_rows_literals_and_input_get_the_defaults_of_missing_fields(tmp_path):
    with started(tmp_path, OLD) as app:
        app.call("People", "fill", [MANY])
    with started(tmp_path, DEFAULTS) as app:
        assert app.call("People", "one", ["k1"])["tags"] == []
        app.call("People", "speak", ["k1", "fr"])
        app.call("People", "put", ["x", "mx"])
        assert [app.call("People", "speakers", [lang]) for lang in ("en", "fr")] == [MANY, 1]
        contract = ContractRegistry(app.spec).of(app.People.soma_handlers["take_in"])
        (user,) = contract.values([{"mail": "m", "bio": "", "links": [], "role": "Guest"}])
        assert user["lang"] == "en"


def test_an_unnamed_literal_may_omit_only_a_field_with_a_default():
    text = """cell type Row { id: Int, lang: String = "en" }
    cell A { memory { rows: Map<String, Row> } on keep(row: Row) { 1 } on run() { CALL } }"""
    for call, count in (
        ('rows.set("a", { id: 1 })', 0),
        ("keep({ id: 1 })", 0),
        ('keep({ lang: "fr" })', 1),
    ):
        found = check(load_text(text.replace("CALL", call)).program, Manifest())
        assert sum("of 'Row' is missing" in one.message for one in found) == count


def test_the_old_version_can_write_back_a_row_with_a_newer_field(tmp_path):
    with started(tmp_path, OLD):
        pass
    with started(tmp_path, DEFAULTS) as app:
        app.call("People", "put", ["x", "mx"])
    with started(tmp_path, OLD) as app:
        app.call("People", "shout")
        assert app.call("People", "one", ["x"])["lang"] == "en"
        with pytest.raises(SomaError, match="a field of User"), app.transaction():
            app.codecs.checked({**app.People.users.local.get("x"), "age": 1}, "users", "User")


@pytest.mark.parametrize("text", [NEW, DEFAULTS])
def test_the_formatter_and_the_printer_keep_the_declarations(text):
    tree = parse(Source("a.cell", text)).module
    assert parse(Source("a.cell", print_module(tree))).module == tree
    assert parse(Source("a.cell", format_text(text).text)).module == tree
