"""The stored schema, former names and defaults on PostgreSQL, with one and several databases."""

import psycopg
import pytest

from somac.load import load_text
from somart import SomaError
from somart.embedded import open_app
from tests.support.programs import compile_program

OLD = """
cell type User { bio: String }
cell People {
    scale { replicas: 1 }
    memory { users: Map<String, User> [persistent] }
    state account { fresh -> flagged }
    on put(id: String) { users.set(id, User { bio: id })  transition(id, "flagged") }
    on find(text: String) { users.values |> filter(u => u.bio == text) }
}
"""
RENAMED = OLD.replace("bio", "about").replace("flagged", "reported").replace("users", "members")
DECLARED = (
    RENAMED.replace("about: String", 'about: String [was bio], lang: String = "en"')
    .replace("fresh ->", "reported [was flagged] fresh ->")
    .replace("[persistent", "[was users, persistent")
)


def opened(text, url):
    program = load_text(text).program
    spec = compile_program(program)
    return open_app(spec, None, database=url)


def test_renames_are_rejected_until_they_are_declared(database_url):
    with opened(OLD, database_url) as old:
        old.People.put("a")
        with pytest.raises(
            SomaError, match=r"(?s)'users'.*\(1 row\).*'flagged' was removed \(1 row"
        ):
            opened(RENAMED, database_url)
        with opened(DECLARED, database_url) as new:
            new.People.put("b")
            assert new.People.find("a") == [{"about": "a", "lang": "en"}]
            assert old.People.find("b")[0]["bio"] == "b"
    with psycopg.connect(database_url) as connection:
        users = connection.execute("select about, lang from soma_views.people_users order by 1")
        assert users.fetchall() == [("a", "en"), ("b", "en")]
        for view in ("people_account", "people_account_history"):
            states = connection.execute(f"select distinct state from soma_views.{view}")
            assert states.fetchall() == [("reported",)]


@pytest.mark.soak
def test_rows_are_counted_in_all_shards(shard_urls):
    url = " ".join(shard_urls)
    old, new = (
        text.replace("replicas: 1", f"replicas: 1, shard: {slot}")
        for text, slot in ((OLD, "users"), (OLD.replace("users", "members"), "members"))
    )
    with opened(old, url) as app:
        for number in range(12):
            app.People.put(str(number))
    with pytest.raises(SomaError, match=r"'users' of 'People' was removed \(12 rows\)"):
        opened(new, url)
    with pytest.raises(SomaError, match=r"'bio' of 'User' was removed \(12 rows\)"):
        opened(old.replace("bio", "about"), url)
