"""`soma import` brings rows back from a backup, and knows the migrations of an export."""

import json
from contextlib import ExitStack
from functools import partial

import pytest

from somac.data.recovery.recovery import Recovery
from somart.core.base import limits
from somart.core.errors import SomaError
from tests.support.commands import call_soma
from tests.support.nodes import ServedNode
from tests.support.ports import free_port
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Org { owner: String }
cell type Member { org: Int, email: String }
cell type Note { org: Int, title: String, price: Int }
cell type Reply { note: Int, next: Int? }
cell Shop [public] {
    memory {
        replies: Map<Int, Reply> [
            public, references(note -> notes, cascade), references(next -> replies, cascade)
        ]
        notes: Map<Int, Note> [persistent, references(org -> orgs, cascade), unique(title)]
        members: Map<(Int, String), Member> [public, references(org -> orgs, cascade)]
        invitations: Map<Int, Member> [public, ttl(7d)]
        orgs: Map<Int, Org> [public]
        visits: Map<Int, Int> [public]
    }
    policy "notes are open" [public, any_caller, except_cascade] for note in notes { true }
    state review [rows(notes)] { initial: draft  draft -> approved }
    rule "the owner is a member" [enforced] for (id, o) in orgs { members.has((id, o.owner)) }

    on seed(org: Int) [POST "/seed"] {
        orgs.set(org, { owner: "ann" })
        members.set((org, "ann"), { org, email: "ann" })
        invitations.set(org, { org, email: "bob" })
        for id in range(org * 10, org * 10 + 3) {
            notes.set(id, { org, title: "{{0}} {id}", price: 19 })
            replies.set(id, { note: id, next: if id % 10 == 0 { id + 2 } else { () } })
        }
        transition(org * 10, "approved")
    }
    on remove(org: Int) [POST "/remove"] {
        forget(org * 10)
        invitations.delete(org)
        orgs.delete(org)
    }
    on edit(id: Int, org: Int, title: String) [POST "/edit"] {
        notes.set(id, { org, title, price: 1 })
    }
    on visit() [POST "/visit"] { visits.set(0, (visits[0] ?? 0) + 1)  visits[0] }
    on rows() [POST "/rows"] {
        let states = notes.keys |> map(id => get_status(id))
        let others = [orgs.values, members.values, invitations.values, replies.values]
        return { notes: notes.values, states, others }
    }
}
"""
MIGRATION = """
cell type Note { org: Int, title: String, price: Int }
migrate 1 of Shop {
    convert notes(old: Note) -> Note { { ...old, price: old.price * 100 } }
}
"""


class Shop:
    """A node with two organisations, and a backup from before its migration to cents."""

    def __init__(self, folder, stack, url=""):
        self.folder = folder
        self._database = ["--database", url] if url else []
        self._program = folder / "app.cell"
        (folder / "soma.toml").write_text('[package]\nname = "app"\n')
        self._program.write_text(PROGRAM)
        serve = partial(ServedNode, folder, "a", url, "-p", str(free_port()), program=self._program)
        with serve() as self.node:
            self.node.wait_ready().call("visit")
            for org in (1, 2):
                self.node.call("seed", org=org)
            self.backup = self.back_up("monday.json")
        (folder / "migrations").mkdir()
        (folder / "migrations" / "shop_001.cell").write_text(MIGRATION)
        self._program.write_text("use migrations\n" + PROGRAM)
        self.node = stack.enter_context(serve()).wait_ready()
        self.rows = self.node.call("rows")
        assert self.rows["notes"][0]["price"] == 1900

    def back_up(self, name):
        source = self._database or [self.node.address]
        call_soma("backup", *source, "-o", self.folder / name).check()
        return self.folder / name

    def load(self, source, *options):
        program = "--program", self._program
        return call_soma("import", self.node.address, source, *self._database, *program, *options)

    def recover(self, *options):
        return self.load(self.backup, *options)


@pytest.fixture(scope="module")
def shared_shop(tmp_path_factory):
    with ExitStack() as stack:
        yield Shop(tmp_path_factory.mktemp("shop"), stack)


@pytest.fixture
def shop(shared_shop):
    """Each test ends with the original rows."""
    yield shared_shop
    assert shared_shop.node.call("rows") == shared_shop.rows


TENANT = "--into", "orgs", "--tenant", "1"
SAME_TENANT = *TENANT, "--same-tenant"


@pytest.mark.parametrize("backend", ["embedded", "postgres"])
def test_a_tenant_comes_back_after_a_migration(backend, request, tmp_path, monkeypatch):
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    with ExitStack() as stack:
        shop = Shop(tmp_path, stack, url)
        shop.node.call("edit", id=20, org=2, title="newer")
        undisturbed = shop.node.call("rows")
        shop.node.call("remove", org=1)
        assert "would recover 9 rows" in shop.recover(*TENANT, "--dry-run").out
        done = shop.recover(*TENANT, "--existing", "replace")
        assert "recovered 9 rows (0 already stored, 0 newer kept, 0 rejected)" in done.out
        assert "without a foreign key: Shop.invitations.org\n" in done.err
        assert "nothing links them to Shop.orgs: Shop.visits\n" in done.err
        assert shop.node.call("rows") == undisturbed

        visits, commit = [], Recovery._commit

        def commit_beside_a_writer(recovery, rows):
            visits.append(shop.node.call("visit"))
            if len(visits) == 4:
                raise SomaError("the connection is lost")
            return commit(recovery, rows)

        monkeypatch.setattr(limits, "RECOVERY_ROWS", 1)
        monkeypatch.setattr(Recovery, "_commit", commit_beside_a_writer)
        shop.node.call("remove", org=1)
        assert "run the same command again" in shop.recover(*TENANT).err
        assert "6 rows (3 already stored, 0 newer kept, 0 rej" in shop.recover(*SAME_TENANT).out
        assert shop.node.call("rows") == undisturbed
        assert shop.node.call("visit") == len(visits) + 2


def test_newer_rows_stay_unless_they_are_to_be_replaced(shop):
    for note in (10, 11):
        shop.node.call("edit", id=note, org=1, title=f"newer {note}")
    assert "0 rows (7 already stored, 2 newer kept" in shop.recover(*SAME_TENANT).out
    replace = partial(shop.recover, "--into", "notes", "--existing", "replace")
    assert "recovered 1 row (0 already" in replace("--key", "10").out
    assert "recovered 1 row (1 already" in replace("--where", "row.price == 1900 && key < 12").out
    assert "(1 already" in shop.recover("--into", "members", "--key", "1,ann").out


def test_a_rejected_row_takes_only_its_dependents_along(shop):
    shop.node.call("remove", org=1)
    shop.node.call("edit", id=20, org=2, title=shop.rows["notes"][2]["title"])
    done = shop.recover(*TENANT)
    rejected = [line.split(": ")[1] for line in done.err.splitlines() if "rejected:" in line]
    assert (done.code, rejected) == (1, ["Shop.notes 12", "Shop.replies 10", "Shop.replies 12"])
    shop.recover("--into", "notes", "--key", "20", "--existing", "replace").check()
    assert "recovered 3 rows" in shop.recover(*SAME_TENANT).out


def test_a_row_keeps_its_expiry_and_history_names_the_recovery(shop):
    def invitations(backup):
        rows = [json.loads(line) for line in backup.read_text().splitlines() if "bob" in line]
        return {row[1]: row[4:6] for row in rows}

    shop.node.call("remove", org=1)
    assert "the owner is a member" in shop.recover("--into", "orgs", "--key", "1").err
    shop.recover(*TENANT).check()
    later = shop.back_up("tuesday.json")
    assert invitations(later)["1"] == invitations(shop.backup)["1"]
    assert "recovery by " in later.read_text()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("", "name the rows to recover"),
        ("--tenant 1", "name the slot of tenants with --into"),
        ("--tenant 1 --key 1", "only one of"),
        ("--into notes --existing mirror", "keep or replace"),
        ("--into nodes", "no slot 'nodes'"),
        ("--into notes --key 99", "no such row in Shop.notes"),
        ("--into notes --where row.org", "expected true or false, got 1"),
    ],
)
def test_a_wrong_selection_is_explained(shop, options, message):
    done = shop.recover(*options.split())
    assert done.code
    assert message in done.err


def test_another_version_of_the_program_is_rejected(shop):
    (old := shop.folder / "old.cell").write_text(PROGRAM)
    assert "runs another version" in shop.recover(*TENANT, "--program", old).err


@pytest.mark.parametrize("form", ["jsonl", "sqlite", "csv"])
def test_an_older_export_is_rejected_unless_it_was_converted(shop, form, tmp_path):
    old, new = tmp_path / f"old.{form}", tmp_path / f"new.{form}"
    export = partial(call_soma, "export", shop.backup, "--format", form, "-o")
    export(old).check()
    assert "older than migration 1 of Shop" in shop.load(old).err
    assert "6 rejected" in shop.load(old, "--skip-migrations").out
    export(new, "--program", shop.folder / "app.cell").check()
    assert " 0 rejected" in shop.load(new).out


def test_an_export_without_a_record_gets_a_warning(shop, tmp_path):
    (old := tmp_path / "old.jsonl").write_text('{"table": "Shop.visits", "key": 5, "value": 1}')
    assert "does not record its migrations" in shop.load(old).check().err


BEFORE = """
cell type Item { name: String }
cell Shop {
    memory { items: Map<Int, Item> [persistent] }
    on add() [POST "/add"] { items.set(1, { name: "Tea" }) }
}
"""
AFTER = """
use migrations
cell type Item { title: String [was name], slug: String? }
cell Shop {
    memory { goods: Map<Int, Item> [persistent, was items] }
    on take() [POST "/take"] { let item = goods[101]  goods.delete(101)  return [item] }
}
"""
NEW_KEYS = "migrate 1 of Shop { convert keys goods(key: Int) -> Int { key + 100 } }"
BACKFILL = """
cell type Item { title: String [was name], slug: String? }
migrate 2 of Shop {
    use goods: Map<Int, Item>
    backfill (key, row) in goods { goods.set(key, { ...row, slug: lowercase(row.title) }) }
}
"""


NUMBERED = """
cell type Invoice { org: Int }
cell Shop {
    memory {
        orgs: Map<Int, String> [persistent]
        invoices: Map<Int, Invoice> [persistent, references(org -> orgs)]
        counters: Map<(String, Int), Int> [persistent]
    }
    on add(org: Int) [POST "/add"] { orgs.set(org, "team")  counters.set(("INV", org), 7) }
    on clear() [POST "/clear"] { counters.keys |> filter(key => counters.delete(key)) }
}
"""


def test_a_slot_that_has_the_tenant_only_in_its_keys_comes_back(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (program := tmp_path / "main.cell").write_text(NUMBERED)
    with ServedNode(tmp_path, "a", "", "-p", str(free_port()), program=program) as node:
        for org in 1, 2:
            node.wait_ready().call("add", org=org)
        call_soma("backup", node.address, "-o", "monday.json").check()
        node.call("clear")
        done = call_soma("import", node.address, "monday.json", *SAME_TENANT).check()
        assert "without a foreign key: Shop.counters._key[1]" in done.err
        assert node.call("clear") == [["INV", 1]]


def test_after_a_rollback_the_slots_of_the_newer_version_are_named(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    program = tmp_path / "main.cell"
    serve = partial(ServedNode, tmp_path, "a", "", "-p", str(free_port()), program=program)
    slots = "memory { plans: Map<Int, Int> [persistent]  unused: Map<Int, Int> [persistent]"
    newer = NUMBERED.replace("memory {", slots).replace("orgs.set(", "plans.set(org, 1)  orgs.set(")
    for version in (NUMBERED, newer):
        program.write_text(version)
        with serve() as node:
            node.wait_ready().call("add", org=1)
            if version is newer:
                call_soma("backup", node.address, "-o", "monday.json").check()
    program.write_text(NUMBERED)
    with serve() as node:
        done = call_soma("import", node.wait_ready().address, "monday.json", *SAME_TENANT).check()
    assert "this version lacks them: Shop.plans; repeat the recovery" in done.err


def test_a_row_follows_renames_new_keys_and_a_backfill(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (program := tmp_path / "main.cell").write_text(BEFORE)
    serve = partial(ServedNode, tmp_path, "a", "", "-p", str(free_port()), program=program)
    with serve() as node:
        node.wait_ready().call("add")
        call_soma("backup", node.address, "-o", "monday.json").check()
    (tmp_path / "migrations").mkdir()
    (tmp_path / "migrations" / "shop_001.cell").write_text(NEW_KEYS)
    (tmp_path / "migrations" / "shop_002.cell").write_text(BACKFILL)
    program.write_text(AFTER)
    call_soma("export", "monday.json", "--program", program, "-o", "monday.jsonl").check()
    with serve() as node:
        wait_until(lambda: "migration 2 of Shop: done" in node.wait_ready().log, "the backfill")
        node.call("take")
        for source in ("monday.json", "monday.jsonl"):
            call_soma("import", node.address, source, "--into", "goods").check()
            assert node.call("take") == [{"title": "Tea", "slug": "tea"}]


DECLARED = """
cell type Account { org: Int }
cell Shop [user] {
    memory {
        orgs: Map<Int, String> [persistent]
        tokens: Map<(Int, String), String> [persistent, encrypted, tenant(_key[0])]
        accounts: Map<Int, Account> [public, no_tenant, references(org -> orgs)]
    }
    tenant org in orgs { orgs[org] == caller.user }
    policy "only the system" [write] for owner in orgs { false }
    on add() {
        let org = next_id()
        orgs.set(org, "ann")
        tokens.set((org, "mail"), "secret {org}")
        accounts.set(org, { org })
        tokens.values
    }
}
"""


def test_a_declared_tenant_enters_new_data_with_its_secrets_and_ids(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (program := tmp_path / "main.cell").write_text(DECLARED)
    serve = partial(ServedNode, tmp_path, program=program)
    with serve("a", "", "-p", str(free_port())) as node:
        call_soma("eval", node.wait_ready().address, "--write", "add()  add()").check()
        call_soma("backup", node.address, "-o", "monday.json").check()
    (key,) = tmp_path.rglob("soma.key")
    with serve("b", "", "-p", str(free_port())) as node:
        recover = partial(call_soma, "import", node.wait_ready().address, "monday.json")
        assert "--key-file" in recover("--tenant", "2").err
        assert "recovered 2 rows" in recover("--tenant", "2", "--key-file", key).out
        added = call_soma("eval", node.address, "--write", "--literal", "add()")
        assert added.out == '["secret 2", "secret 3"]\n'


def test_a_new_tenant_with_the_same_key_receives_nothing(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (program := tmp_path / "main.cell").write_text(DECLARED.replace("encrypted, ", ""))
    with ServedNode(tmp_path, "a", "", "-p", str(free_port()), program=program) as node:
        write = partial(call_soma, "eval", node.wait_ready().address, "--write", "--literal")
        write("add()  add()").check()
        call_soma("backup", node.address, "-o", "monday.json").check()
        write("for key in tokens.keys { tokens.delete(key) }").check()
        recover = partial(call_soma, "import", node.address, "monday.json")
        write('accounts.delete(1)  orgs.delete(1)  orgs.set(1, "eve")').check()
        for selection in ("--tenant 1", "--tenant 1 --existing replace", "--into tokens"):
            done = recover(*selection.split())
            assert (done.code, "the tenant 1 of Shop.orgs" in done.err) == (1, True)
        assert write("tokens.values").out == "[]\n"
        recover("--into", "tokens", "--key", "2,mail").check()
        assert write("tokens.values").out == '["secret 2"]\n'
        assert "recovered 1 row" in recover("--into", "tokens", "--same-tenant").out


NAMED = """
cell type Row { org: String }
cell type Post { channel: String }
cell Shop [user] {
    memory {
        orgs: Map<String, Row>
        channels: Map<String, Row> [tenant(org), references(org -> orgs, cascade)]
        notes: Map<Int, Row> [tenant(org), references(org -> orgs, cascade)]
        posts: Map<Int, Post> [public, references(channel -> channels, cascade)]
    }
    tenant org in orgs { org == caller.user }
    policy "only the system" [write] for row in orgs { false }
    on create(org: String) {
        orgs.set(org, { org })
        channels.set("{org}/general", { org })
    }
}
"""


def test_a_new_tenant_with_the_same_name_and_defaults_receives_nothing(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (program := tmp_path / "main.cell").write_text(NAMED)
    with ServedNode(tmp_path, "a", "", "-p", str(free_port()), program=program) as node:
        write = partial(call_soma, "eval", node.wait_ready().address, "--write", "--literal")
        write('create("a")  notes.set(1, { org: "a" })').check()
        write('posts.set(1, { channel: "a/general" })').check()
        call_soma("backup", node.address, "-o", "monday.json").check()
        recover = partial(call_soma, "import", node.address, "monday.json")
        write('orgs.delete("a")').check()
        assert "would recover 4 rows" in recover("--tenant", "a", "--dry-run").out
        write('create("a")').check()
        replacing = "--into orgs --existing replace"
        for selection in ("--tenant a", "--into notes", "--into posts", replacing):
            done = recover(*selection.split())
            assert (done.code, "pass --same-tenant" in done.err) == (1, True)
        assert write("notes.len + posts.len").out == "0\n"
        assert "recovered 2 rows" in recover("--tenant", "a", "--same-tenant").out


LABELLED = """
use migrations
cell type Item { name: String, label: KEY? }
cell Shop {
    memory { items: Map<Int, Item>  labels: Map<KEY, String>  seen: Map<Int, String> }
}
"""
FILLING = """
cell type Item { name: String, label: KEY? }
migrate 1 of Shop {
    use items: Map<Int, Item>
    use seen: Map<Int, String>
    backfill (key, row) in items { seen.set(key, uuid()) }
}
"""
LABELLING = """
cell type Item { name: String, label: KEY? }
migrate 2 of Shop {
    use items: Map<Int, Item>
    use labels: Map<KEY, String>
    backfill (key, row) in items {
        let label = DRAW
        labels.set(label, row.name)
        items.set(key, { ...row, label })
    }
}
"""


@pytest.mark.parametrize(("kind", "draw"), [("Int", "next_id()"), ("String", "uuid()")])
def test_rows_that_a_backfill_has_created_are_not_duplicated(tmp_path, monkeypatch, kind, draw):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (program := tmp_path / "main.cell").write_text(BEFORE)
    serve = partial(ServedNode, tmp_path, "a", "", "-p", str(free_port()), program=program)
    with serve() as node:
        node.wait_ready().call("add")
        call_soma("backup", node.address, "-o", "monday.json").check()
    (tmp_path / "migrations").mkdir()
    for number, migration in enumerate((FILLING, LABELLING), 1):
        source = migration.replace("KEY", kind).replace("DRAW", draw)
        (tmp_path / "migrations" / f"shop_00{number}.cell").write_text(source)
    program.write_text(LABELLED.replace("KEY", kind))
    with serve() as node:
        wait_until(lambda: "migration 2 of Shop: done" in node.wait_ready().log, "the backfill")
        recover = partial(call_soma, "import", node.address, "monday.json", "--into")
        for slot in ("labels", "items"):
            done = recover(slot)
            assert (done.code, f"new keys for rows in Shop.{slot}," in done.err) == (1, True)
        assert call_soma("eval", node.address, "labels.len").out == "1\n"
        assert "1 newer kept" in recover("seen").check().out
        assert "recovered 1 row" in recover("labels", "--new-ids").out


LINKED = """
cell type Order { is_approved: Bool = false }
cell type Stint { order: Int? }
cell Shop [public] {
    memory {
        orders: Map<Int, Order> [persistent]
        void: Map<Int, Bool> [public]
        stints: Map<Int, Stint> [persistent, public, references(order -> orders, set_null)]
    }
    policy "orders are open" [public, any_caller] for order in orders { true }
    workflow buy(id: Int) [rows(orders)] {
        step deciding: until orders[id]?.is_approved == true || void.has(id) [timeout 7d]
        if void.delete(id) {
            orders.delete(id)
            step leaving: sleep 7d
        }
    }
    on seed(id: Int) [POST "/seed"] {
        orders.set(id, { is_approved: false })
        stints.set(id * 10, { order: id })
    }
    on begin(id: Int) [POST "/begin", bypass_policies] { buy(id) }
    on remove(id: Int) [POST "/remove"] { void.set(id, true) }
    on look(id: Int) [POST "/look"] { [get_status(id), stints[id * 10]?.order] }
}
"""


def test_the_advice_on_cleared_links_and_unfinished_runs_works(tmp_path):
    program, backup = tmp_path / "app.cell", tmp_path / "monday.json"
    keys = tmp_path / "keys"
    manifest = f'[package]\nname = "app"\n[auth]\nkeys = "file:{keys}"\n'
    (tmp_path / "soma.toml").write_text(manifest)
    key = call_soma("auth", "new", "ann", "--role", "operator", "--keys", keys).check().out.strip()
    program.write_text(LINKED)
    with ServedNode(tmp_path, "a", "", "-p", str(free_port()), program=program) as node:
        for order in (7, 8):
            node.wait_ready().call("seed", id=order)
            node.call("begin", id=order)
        call_soma("backup", node.address, "-o", backup).check()
        node.call("remove", id=7)
        wait_until(lambda: node.call("look", id=7) == ["new", None], "the run has deleted its row")
        recover = partial(call_soma, "import", node.address, backup, "--program", program, "--into")
        warnings = recover("orders").check().err
        assert "`set_null` may have cleared are not recovered: 70 -> 7;" in warnings
        assert "unfinished runs are not recovered: 7." in warnings

        recover("stints", "--where", "row.order == 7", "--existing", "replace").check()
        action = {"do": "end run", "cell": "Shop", "workflow": "buy", "run": "7"}
        ended = node.request("POST", "/__soma/act", action, {"Authorization": f"Bearer {key}"})
        assert ended.status == 200, ended
        node.call("begin", id=7)
        assert node.call("look", id=7) == ["deciding", 7]
