"""After an import, a slot equals its table, or the import fails."""

import sys
from random import Random

import pytest

from somac.cli import run_command
from somac.data import import_mirror
from somart import SomaError
from somart.core.base import limits
from tests.runtime.imports.adopted_projects import connect, create_project, execute, exported
from tests.runtime.imports.import_service import Service
from tests.support import forked
from tests.support.nodes import ServedNode

SHOP = """cell type User { id: Int, email: String [max_length(9)], boss: Int? }
cell type Post { author: Int, number: Int }
cell type Note { author: Int }
cell type Visit { page: String }
cell Shop {
    memory {
        users: Map<Int, User> [persistent, unique(email), references(boss -> users)]
        posts: Map<(Int, Int), Post> [persistent, references(author -> users, cascade)]
        notes: Map<Int, Note> [persistent, references(author -> users, cascade)]
        tags: Map<Int, Visit> [persistent, unique(page)]
        visits: List<Visit> [persistent]
    }
    on note(author: Int) { notes.set(1, { author: author }) }
    on read() {
        [
            users.values |> map(u => [u.id, u.email, u.boss]),
            posts.values |> map(p => [p.author, p.number]),
            tags.values |> map(t => [t.page]),
            visits.list() |> map(v => [v.page])
        ]
    }
}"""
TABLES = ("users", "posts", "tags", "visits")
SCHEMA = """create table users (id integer primary key, email text, boss int references users);
    create table posts (author int references users, number int, primary key (author, number));
    create table tags (page text); create table visits (page text);"""


def fill(source, seed):
    """Replace all rows by random ones, with cycles and with unique values that change rows."""
    rng = Random(seed)
    ids = rng.sample(range(1, 9), rng.randint(2, 7))
    emails = rng.sample("abcdefgh", len(ids))
    rows = (
        [[n, email, rng.choice([*ids, None])] for n, email in zip(ids, emails, strict=True)],
        [[n, number] for n in ids for number in range(rng.randint(0, 2))],
        [[page] for page in rng.sample("abcde", rng.randint(0, 5))],
        [[page] for page in rng.choices("ab", k=rng.randint(0, 5))],
    )
    with connect(source) as connection, connection:
        for table, own in zip(TABLES, rows, strict=True):
            connection.execute(f"delete from {table}")
            for row in own:
                connection.execute(f"insert into {table} values ({','.join('?' * len(row))})", row)
    return list(map(sorted, rows))


def stored(shop):
    return list(map(sorted, shop("read")))


@pytest.fixture
def source(tmp_path):
    execute(str(tmp_path / "old"), SCHEMA)
    return str(tmp_path / "old")


@pytest.mark.parametrize("atomic_changes", [1000, 0])
def test_a_mirror_reaches_any_state_of_the_source(source, monkeypatch, atomic_changes):
    monkeypatch.setattr(import_mirror, "ATOMIC_CHANGES", atomic_changes)
    monkeypatch.setattr(limits, "IMPORT_ROWS", 3)
    shop = Service(SHOP)
    for seed in range(15):
        rows = fill(source, seed)
        shop.load(source, existing="mirror")
        assert stored(shop) == rows
        assert [x.line.endswith("matches") for x in shop.comparisons] == [True] * 4
    assert shop.load(source, existing="mirror") == (0, sum(map(len, rows)), 0)


@pytest.mark.parametrize("atomic_changes", [1000, 0])
def test_an_interrupted_mirror_is_undone_or_resumes(source, monkeypatch, atomic_changes):
    monkeypatch.setattr(import_mirror, "ATOMIC_CHANGES", atomic_changes)
    monkeypatch.setattr(limits, "IMPORT_ROWS", 4)
    shop, allowed = Service(SHOP), []
    command = shop.command

    def dying(sent):
        if '"stage"' in sent.payload or '"mirror"' in sent.payload:
            allowed.pop()
        return command(sent)

    for requests in range(3):
        shop.command, before = command, fill(source, 0)
        shop.load(source, existing="mirror")
        shop.command, after, allowed[:] = dying, fill(source, 5), range(requests)
        shop.lines.clear()
        with pytest.raises(IndexError):
            shop.load(source, existing="mirror")
        if atomic_changes:
            assert stored(shop) == before
        else:
            assert "run the same command again" in shop.lines[-1]
        shop.command = command
        shop.load(source, existing="mirror")
        assert stored(shop) == after != before


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ("update users set email = null where id = 1", "users row 1"),
        ("update users set email = 'far too long' where id = 1", "users row 1"),
        ("update users set email = 'b'", "unique(email)"),
        ("delete from users where id = 2", "notes.author"),
    ],
)
def test_a_rejected_mirror_changes_nothing(source, change, reason):
    execute(source, "insert into users values (1, 'a', null), (2, 'b', null), (3, 'c', null)")
    shop = Service(SHOP)
    shop.load(source)
    shop("note", 2)
    before = stored(shop)
    execute(source, f"delete from users where id = 3; insert into tags values ('x'); {change}")
    with pytest.raises(SomaError, match="nothing was changed") as error:
        shop.load(source, existing="mirror")
    assert reason in " ".join([*shop.lines, error.value.message])
    assert stored(shop) == before


KILLED_BEFORE_COMMIT = """
import os
from somart.data_commands.row_import import _Step
_Step._finish = lambda *_, **__: os.kill(os.getpid(), 9)
from somac.cli import main
main()
"""


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["embedded", "postgres"])
def test_a_rehearsal_and_a_final_import(backend, source, tmp_path, capsys, request):
    folder = tmp_path / "app"
    url = backend == "postgres" and request.getfixturevalue("database_url")
    words = ["import", str(folder), source, *(["--database", url] if url else [])]

    def run(*more):
        return run_command([*words, *more]), "".join(capsys.readouterr())

    execute(source, "create unique index emails on users (email)")
    execute(source, "insert into users values (1, 'a', 1), (2, 'b', 3), (3, 'c', 2), (4, 'd', 1)")
    create_project(source, folder, capsys)
    assert run()[0] == 0
    execute(source, "delete from users where id in (2, 3)")
    mirror = [sys.executable, "-c", KILLED_BEFORE_COMMIT, *words, "--existing", "mirror"]
    assert forked.run(mirror, capture_output=True, timeout=120).returncode == -9
    assert "would delete 2 rows from Main.users" in run("--existing", "mirror", "--dry-run")[1]
    for action, expected in (("replace", 1), ("append", 0)):
        code, said = run("--existing", action)
        assert code == expected
        assert "users: 2 in the source, 4 in Main.users, 2 not in the source\n" in said
    swap = "update users set email = '{}' where id = {};"
    execute(source, swap.format("x", 1) + swap.format("a", 4) + swap.format("d", 1))
    code, said = run("--existing", "mirror")
    assert (code, said.count("matches")) == (0, 4), said
    if not url:
        assert [user["email"] for user in exported(folder)["users"]] == ["d", "a"]


@pytest.mark.slow
def test_a_running_node_is_mirrored_from_its_project(source, tmp_path, capsys, monkeypatch):
    create_project(source, folder := tmp_path / "app", capsys)
    monkeypatch.chdir(folder)
    with ServedNode(tmp_path, "node", "", program=folder / "main.cell") as node:
        bus = node.wait_ready().bus
        words = ["import", bus, source, "--existing", "mirror"]
        for seed in (0, 5):
            fill(source, seed)
            assert run_command(words) == 0
        assert "deleted " in capsys.readouterr().out
        execute(source, "alter table users add age int")
        assert run_command(words) == 1
        assert "the column 'users.age' is new" in capsys.readouterr().err


def test_a_slot_whose_rows_no_node_sees_together_is_not_mirrored(source):
    shop = Service("""cell type Visit { page: String }
        cell Shop {
            memory { tags: Map<Int, Visit> [persistent] }
            scale { replicas: 4, shard: tags, consistency: eventual, tolerance: 0 }
        }""")
    with pytest.raises(SomaError, match="tags cannot be mirrored"):
        shop.load(source, existing="mirror")
