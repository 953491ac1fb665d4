"""A recovery takes each deleted row from its history, and says what it cannot take from there."""

import json
import re
import shlex
from contextlib import ExitStack, contextmanager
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


class Service:
    """A node of the project in a folder, with a backup."""

    def __init__(self, folder, stack, url=""):
        self.program, self._backup = folder / "main.cell", folder / "night.json"
        self._database = ["--database", url] if url else []
        options = "-p", str(free_port())
        self._serve = partial(ServedNode, folder, "a", url, *options, program=self.program)
        self._running = stack.enter_context(ExitStack())
        self.restart()

    def restart(self):
        self._running.close()
        self.node = self._running.enter_context(self._serve()).wait_ready()

    def _run(self, command, *arguments):
        return call_soma(command, self.node.address, *self._database, *arguments)

    def back_up(self):
        call_soma("backup", *(self._database or [self.node.address]), "-o", self._backup).check()

    def evaluate(self, code, *options):
        return self._run("eval", "--write", *options, code).check().out

    def recover(self, *options):
        return self._run("import", self._backup, "--program", self.program, *options)


class Product(Service):
    def sign_up(self, email):
        """Return a function that sends this user's requests."""
        self.evaluate(f'token_hashes.set("{email}", sha256("t"))', "--cell", "Accounts")
        headers = {"Content-Type": "application/json", "Origin": self.node.url}

        def send(method, path, **body):
            response = self.node.request(method, f"/api{path}", body or None, headers)
            assert response.status < 300, response
            if cookie := response.headers["Set-Cookie"]:
                headers["Cookie"] = cookie.partition(";")[0]
            return response.body

        send("POST", "/password", email=email, token="t", password=PASSWORD)
        return send

    def rows(self):
        slots = ("Orgs", "orgs"), ("Orgs", "members"), ("Notes", "notes")
        return [self.evaluate(f"{slot}.values", "--cell", cell) for cell, slot in slots]

    def delete_org(self, owner, org):
        owner("DELETE", f"/orgs/{org}")
        exists = partial(self.evaluate, f"orgs.has({org})", "--cell", "Orgs")
        wait_until(lambda: exists() == "false\n", "the organisation is erased")


PASSWORD = "a long and unusual phrase"


def advised_options(done):
    return shlex.split(re.search(r"recover it with `(.*?)`", done.err)[1])


@pytest.mark.parametrize("backend", ["embedded", "postgres"])
def test_the_starters_organisation_is_as_it_was_before_its_deletion(backend, request, tmp_path):
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    call_soma("new", tmp_path / "app", "--template", "product").check()
    with ExitStack() as stack:
        product = Product(tmp_path / "app", stack, url)
        ann, bob = product.sign_up("ann@example.com"), product.sign_up("bob@example.com")
        org = ann("POST", "/orgs", name="Acme")["id"]
        add = partial(ann, "POST", f"/orgs/{org}/notes")
        edited, removed, _ = (add(title=title)["id"] for title in ("draft", "wrong", "same"))
        ann("POST", f"/orgs/{org}/invitations", email="bob@example.com")
        bob("POST", f"/orgs/{org}/members")
        bob("POST", "/orgs", name="Other")
        product.back_up()
        ann("PATCH", f"/notes/{edited}", title="final")
        add(title="new")
        ann("DELETE", f"/notes/{removed}")
        ann("DELETE", f"/orgs/{org}/members/bob@example.com")
        before, recover = product.rows(), partial(product.recover, "--tenant", org)

        product.delete_org(ann, org)
        assert "would recover 5 rows" in recover("--dry-run").out
        done = recover().check()
        assert done.out.startswith("5 from history, 0 from the backup\n")
        assert f"Notes.notes: not deleted with the tenant, and left out: {removed};" in done.err
        assert "without later changes and newer rows: Orgs.invitations\n" in done.err
        assert f"Orgs.orgs: updates are undone as part of the deletion: {org}\n" in done.err
        assert product.rows() == before
        assert "0 rows (5 already stored, 0 newer kept" in recover("--existing", "replace").out

        product.delete_org(ann, org)
        ann("POST", "/me/deletion", password=PASSWORD)
        done = recover()
        assert (done.code, done.err.count("no longer exists")) == (1, 1)
        product.recover(*advised_options(done)).check()
        recover().check()
        assert product.rows() == before


PROGRAM = """
cell type Org { owner: String }
cell type Note { org: Int, title: String }
cell type Reply { note: Int }
cell type Tag { org: Int, note: Int }
cell Shop {
    memory {
        users: Map<String, Int> [persistent]
        orgs: Map<Int, Org> [persistent, versioned, references(owner -> users)]
        notes: Map<Int, Note> [
            persistent, versioned, references(org -> orgs, cascade), unique(title)
        ]
        replies: Map<Int, Reply> [persistent, versioned, references(note -> notes, cascade)]
        tags: Map<Int, Tag> [
            persistent, references(org -> orgs, cascade), references(note -> notes, cascade)
        ]
    }
    on open(org: Int, owner: String) [POST "/open"] {
        users.set(owner, 1)
        orgs.set(org, { owner })
    }
    on put(id: Int, org: Int, title: String) [POST "/put"] {
        notes.set(id, { org, title })
        replies.set(id, { note: id })
    }
    on fill(first: Int) [POST "/fill"] {
        for id in range(first, first + 10) { put(id, 1, "note {id}") }
    }
    on tag(id: Int) [POST "/tag"] { tags.set(id, { org: 1, note: id }) }
    on discard(id: Int) [POST "/discard"] { notes.delete(id) }
    on close(org: Int) [POST "/close"] {
        orgs.set(org, { owner: "" })
        orgs.delete(org)
    }
    on rows() [POST "/rows"] {
        return { orgs: orgs.values, notes: notes.values, others: [replies.keys, tags.keys] }
    }
}
"""
TENANT = "--into", "orgs", "--tenant", "1"


@contextmanager
def shop_in(folder, program=PROGRAM):
    """Serve two organisations, and back up the notes 1, 2 and 3 of the first."""
    (folder / "soma.toml").write_text('[package]\nname = "app"\n')
    (folder / "main.cell").write_text(program)
    with ExitStack() as stack:
        shop = Service(folder, stack)
        for org in 1, 2:
            shop.node.call("open", org=org, owner="ann")
        for note in 1, 2, 3:
            shop.node.call("put", id=note, org=1, title=f"draft {note}")
        shop.back_up()
        yield shop


def titles(shop):
    return [note["title"] for note in shop.node.call("rows")["notes"]]


def test_rows_belong_to_the_tenant_that_had_them_last(tmp_path):
    with shop_in(tmp_path) as shop:
        call = shop.node.call
        call("put", id=4, org=2, title="moves in")
        call("put", id=5, org=1, title="deleted before the backup")
        call("discard", id=5)
        for note in 1, 2:
            call("tag", id=note)
        shop.back_up()
        call("discard", id=2)
        call("put", id=3, org=2, title="moves out")
        call("put", id=4, org=1, title="moves in")
        call("put", id=6, org=1, title="draft 2")
        call("close", org=2)
        before = call("rows")
        call("close", org=1)
        done = shop.recover(*TENANT).check()
        assert call("rows") == before
        assert "7 from history, 1 from the backup" in done.out
        left_out = re.findall(r"Shop\.(\w+): not deleted with the tenant.*: (.*);", done.err)
        assert sorted(left_out) == [("notes", "2"), ("replies", "2"), ("tags", "2")]
        assert "and history have no such row" in shop.recover("--into", "notes", "--key", "5").err


@pytest.mark.parametrize(("option", "count"), [("--ignore-history", 3), ("--use-history", 4)])
def test_rows_that_are_written_together_are_not_mixed_without_a_choice(tmp_path, option, count):
    tagging = PROGRAM.replace(
        "{ note: id })\n", "{ note: id })\n tags.set(id, { org, note: id })\n"
    )
    with shop_in(tmp_path, tagging) as shop:
        shop.node.call("close", org=1)
        shop.recover(*TENANT).check()  # nothing has changed since the backup
        shop.node.call("put", id=4, org=1, title="new")
        shop.node.call("close", org=1)
        refused = shop.recover(*TENANT)
        assert (refused.code, titles(shop)) == (1, [])
        assert "but none of Shop.tags, which the program writes with them" in refused.err
        shop.recover(*TENANT, option).check()
        assert len(titles(shop)) == count


def test_a_filter_sees_the_last_version_unless_history_is_ignored(tmp_path):
    with shop_in(tmp_path) as shop:
        for note in 1, 2, 4:
            shop.node.call("put", id=note, org=1, title=f"final {note}")
            shop.node.call("discard", id=note)
        shop.recover("--into", "notes", "--where", 'row.title == "final 4"').check()
        shop.recover("--into", "notes", "--key", "2", "--ignore-history").check()
        assert "1 from history, 0 from the backup" in shop.recover("--into", "notes").out
        assert titles(shop) == ["final 1", "draft 2", "draft 3", "final 4"]


def test_an_interrupted_recovery_of_new_rows_resumes(tmp_path, monkeypatch):
    with shop_in(tmp_path) as shop:
        shop.node.call("fill", first=10)
        before, sizes, commit = shop.node.call("rows"), [], Recovery._commit
        shop.node.call("close", org=1)

        def commit_or_fail(recovery, rows):
            sizes.append(len(rows))
            if len(sizes) == 3:
                raise SomaError("the connection is lost")
            return commit(recovery, rows)

        monkeypatch.setattr(limits, "RECOVERY_ROWS", 5)
        monkeypatch.setattr(limits, "IMPORT_ROWS", 4)
        monkeypatch.setattr(Recovery, "_commit", commit_or_fail)
        assert "run the same command again" in shop.recover(*TENANT).err
        assert "0 newer kept, 0 rejected" in shop.recover(*TENANT, "--same-tenant").check().out
        assert (shop.node.call("rows"), max(sizes)) == (before, 4)


def test_a_tenant_that_is_newer_than_the_backup_needs_only_its_owner(tmp_path):
    with shop_in(tmp_path) as shop:
        shop.node.call("open", org=3, owner="bob")
        shop.node.call("put", id=4, org=3, title="new")
        before = shop.node.call("rows")
        shop.node.call("close", org=3)
        shop.evaluate('users.delete("bob")')
        recover = partial(shop.recover, "--into", "orgs", "--tenant", "3")
        assert "Shop.users bob, which no longer exists: neither the backup nor" in recover().err
        recover("--defer-rules").check()
        assert shop.node.call("rows") == before


@pytest.mark.parametrize(
    ("slot", "warning", "expected"),
    [
        ("references(owner", "history has no deletion of the tenant", "final"),
        ("references(org", "without later changes and newer rows: Shop.notes", "draft 1"),
    ],
)
def test_expired_history_is_not_used_and_gets_a_warning(tmp_path, slot, warning, expected):
    program = PROGRAM.replace(f"versioned, {slot}", f"versioned(1ms), {slot}")
    with shop_in(tmp_path, program) as shop:
        shop.node.call("put", id=1, org=1, title="final")
        shop.node.call("close", org=1)
        done = shop.recover(*TENANT).check()
        assert warning in done.err
        assert "since history has no usable deletion: 1" in done.err
        assert titles(shop) == [expected, "draft 2", "draft 3"]


CONVERSION = """
    convert notes(old: Note) -> Note {
        require old.title != "odd" else "cannot convert"
        return { ...old, title: uppercase(old.title) }
    }
"""
BACKFILL = """
    use notes: Map<Int, Note>
    backfill (key, row) in notes { notes.set(key, { ...row, title: uppercase(row.title) }) }
"""


@pytest.mark.parametrize(
    ("step", "warning", "expected"),
    [
        (CONVERSION, "could not convert 1 of the rows", ["FINAL", "DRAFT 2", "DRAFT 3"]),
        (BACKFILL, "may have missed the versions of 1, 2;", ["final", "odd", "DRAFT 3"]),
    ],
    ids=["conversion", "backfill"],
)
def test_versions_follow_a_migration_or_get_a_warning(tmp_path, step, warning, expected):
    with shop_in(tmp_path) as shop:
        shop.node.call("put", id=1, org=1, title="final")
        shop.node.call("put", id=2, org=1, title="odd")
        shop.node.call("close", org=1)
        (tmp_path / "migrations").mkdir()
        migration = f"cell type Note {{ org: Int, title: String }}\nmigrate 1 of Shop {{{step}}}"
        (tmp_path / "migrations" / "shop_001.cell").write_text(migration)
        shop.program.write_text("use migrations\n" + PROGRAM)
        shop.restart()
        shop.node.wait_for_log("migration 1 of Shop: done")
        assert warning in shop.recover(*TENANT).check().err
        assert titles(shop) == expected


SECRETS = """
cell type Kind { variants { Plain, Signed(String) } }
cell type Token { kind: Kind, made: DateTime, price: Decimal, data: Bytes }
cell Shop {
    memory { tokens: Map<DateTime, Token> [persistent, versioned, encrypted, ttl(7d)] }
    on add() {
        let made = utc_now()
        tokens.set(made, { kind: Signed("a"), made, price: decimal("1.50"), data: bytes("b") })
    }
}
"""


def test_typed_keys_and_encrypted_values_come_back_without_a_second_life(tmp_path):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (tmp_path / "main.cell").write_text(SECRETS)
    with ExitStack() as stack:
        shop = Service(tmp_path, stack)
        shop.back_up()
        before = shop.evaluate("add()  [tokens.keys, tokens.values]", "--literal")
        deleted_by = int(shop.evaluate("tokens.delete(tokens.keys[0])  now_ms()"))
        (key,) = tmp_path.rglob("soma.key")
        shop.recover("--into", "tokens", "--key-file", key).check()
        assert shop.evaluate("[tokens.keys, tokens.values]", "--literal") == before
        shop.back_up()
        header, *lines, _ = map(json.loads, (tmp_path / "night.json").read_text().splitlines())
        rows = [line for line in lines if header["tables"][line[0]][0].endswith(".tokens")]
        (expires,) = (row[5] for row in rows if row[3] == "sealed" and row[5])
        assert expires <= deleted_by + 7 * 86_400_000
