"""Numbered migrations on one node: conversion on read, steps, failures and rollbacks."""

import json
import random

import pytest
import trio

from somac.data.migration_check import compare
from somart import SomaError
from somart.core.migrations.runner import run_migrations
from somart.core.schema.start import check_schema_blocking
from somart.core.txn.transaction import drive
from somart.core.values.slot_keys import escaped
from tests.runtime.migrations.migration_programs import (
    NEW,
    OLD,
    corrected,
    new_user,
    old_user,
    one_quick,
)
from tests.runtime.migrations.migration_steps import (
    TIMES,
    call,
    counters,
    finish,
    opened,
    started,
    step,
    stored,
)

ROWS = 30
HELD = NEW.replace("migrate 1", "migrate 1 [hold]")


@pytest.fixture
def data(tmp_path):
    with opened(OLD, tmp_path) as app, app.transaction():
        for number in range(ROWS):
            drive(app.Shop.put(f"u{number:02}", old_user(number)))
            drive(app.Shop.like(f"u{number:02}"))
    return tmp_path


@pytest.mark.slow
@pytest.mark.parametrize("seed", one_quick(1, 0, 2))
def test_every_read_is_right_between_any_steps_writes_and_restarts(data, seed):
    rng = random.Random(seed)
    users = {f"u{n:02}": new_user(n) for n in range(ROWS)}
    hashes = {f"u{n:02}": f"h{n}" for n in range(ROWS)}
    remains = True
    while remains:
        with opened(NEW, data) as app:
            for _ in range(8):
                remains, key, number = step(app), f"u{rng.randrange(40):02}", rng.randrange(99)
                action = rng.choice(["register", "register", "put", "rehash", "remove"])
                if action == "register":
                    users[key], hashes[key] = new_user(number), f"x{number}"
                    call(app, action, key, users[key], hashes[key])
                elif action == "put":
                    users[key] = new_user(number) | ({"zip": "SW1"} if seed else {})
                    call(app, action, key, users[key])
                elif action == "rehash":
                    hashes[key] = f"y{number}"
                    call(app, action, key, hashes[key])
                else:
                    assert call(app, action, key) == (users.pop(key, None) is not None)
                rows, keys = [users[k] for k in sorted(users)], sorted(hashes)
                assert call(app, "everyone") == rows
                assert call(app, "hashed") == [len(keys), keys, [hashes[k] for k in keys]]
                assert call(app, "named", "n3") == [u for u in rows if u["name"] == "n3"]
                assert call(app, "living_in", "5") == [u for u in rows if u["zip"] == "5"]
                assert call(app, "hash_of", key) == hashes.get(key)
            if not remains:
                assert [stored(app, t) for t in ("users", "hashes", "likes")] == [users, hashes, {}]


def test_a_migration_runs_once_and_then_fences_the_previous_version(data):
    with opened(NEW, data) as app:
        assert finish(app)[-1] == "migration 1 of Shop: done"
    with opened(NEW, data) as app:
        assert finish(app) == []
        assert call(app, "one", "u03") == new_user(3)
    with pytest.raises(SomaError, match="too old: migration 1 of Shop has changed"):
        opened(OLD, data)
    opened(NEW, data).close()  # the rejected version has released the directory


def test_new_data_skips_all_migrations(tmp_path):
    with opened(HELD, tmp_path) as app:
        call(app, "put", "a", {"name": "ann", "zip": "SW1"})
        assert finish(app) == []
        assert stored(app, "users") == {"a": {"name": "ann", "zip": "SW1"}}


def test_a_held_migration_allows_a_rollback(data):
    with opened(HELD, data) as app:
        call(app, "register", "new", {"name": "ann", "zip": "7"}, "secret")
        call(app, "put", "u01", {"name": "bob", "zip": "8"})
        call(app, "rehash", "u02", "other")
        with pytest.raises(
            SomaError, match=r"until migration 1 of Shop starts, but .* \[hold\]"
        ) as e:
            call(app, "put", "u03", {"name": "eve", "zip": "SW1"})
        assert (e.value.status, e.value.definite) == (422, None)
    with opened(OLD, data) as app:
        assert call(app, "one", "new") == {"name": "ann", "zip": 7, "hash": "secret"}
        assert call(app, "one", "u01") == {"name": "bob", "zip": 8, "hash": "h1"}
        assert call(app, "one", "u02") == old_user(2) | {"hash": "other"}
        assert call(app, "liked") == ROWS


@pytest.mark.parametrize(("zip_code", "reason"), [(-1, "no such zip code"), ("x", "expected Int")])
def test_a_failing_row_is_named_and_nothing_is_converted(data, zip_code, reason):
    with opened(OLD.replace("zip: Int", "zip: Any"), data) as app:
        call(app, "put", "u20", old_user(20) | {"zip": zip_code})
        before = stored(app, "users")
    with opened(NEW, data) as app:
        with pytest.raises(SomaError, match=f"cannot convert row .u20. of slot 'users'.*{reason}"):
            finish(app)
        with pytest.raises(SomaError, match="u20"):
            call(app, "one", "u20")
        assert call(app, "one", "u21") == new_user(21)
        assert (stored(app, "users"), len(stored(app, "likes"))) == (before, ROWS)
        call(app, "register", "u20", new_user(20), "h20")
        finish(app)
        assert stored(app, "users")["u20"] == new_user(20)


PLUS = "migrate 2 { convert cents(old: Int, key: String) { old + len(key) } }"


@pytest.mark.slow
@pytest.mark.parametrize("steps", one_quick(4, 0, 2, 6, 8))
def test_each_conversion_applies_exactly_once_although_the_type_is_the_same(tmp_path, steps):
    with opened(counters(), tmp_path) as app:
        for key in ("a", "b", "c", "__hidden"):
            call(app, "put", key, 2)
    with opened(counters(TIMES), tmp_path) as app:
        for _ in range(steps):
            step(app, size=2)
        call(app, "put", "b", 5)
    with opened(counters(TIMES, PLUS), tmp_path) as app:
        call(app, "put", "c", 7)
        call(app, "put", "__new", 9)
        remains = True
        while remains:
            remains = step(app, size=2)
            found = [call(app, "one", key) for key in ("a", "b", "c", "__hidden", "__new")]
            assert found == [201, 6, 7, 208, 9]
        listed = {escaped("__hidden"): 208, escaped("__new"): 9}
        assert stored(app, "cents") == {"a": 201, "b": 6, "c": 7, **listed}


@pytest.mark.parametrize("kept", [PLUS, "migrate 1 {}", f"migrate 1 {{}} {PLUS}"])
def test_a_migration_that_the_data_needs_cannot_be_removed(tmp_path, kept):
    with opened(counters(), tmp_path) as app:
        call(app, "put", "a", 2)
    with pytest.raises(SomaError, match="still needs migration 1 of Shop"):
        opened(counters(kept), tmp_path)


def test_a_start_is_rejected_if_a_conversion_expects_other_rows(tmp_path):
    def start(source):
        with opened(source, tmp_path) as app:
            check_schema_blocking(app, pytest.fail)
            call(app, "remove", "a")
            return call(app, "put", "a", old_user(1)) if source == OLD else finish(app)

    start(OLD)
    with pytest.raises(SomaError, match=r"migration 1 expects OldUser, but .*zip.* \(1 row\)"):
        start(NEW.replace("zip: Int", "zip: Bool"))
    assert start(NEW)[-1] == "migration 1 of Shop: done"
    assert start(NEW) == []


def test_a_check_from_before_a_rollback_is_repeated(data):
    def serve_until(source, text):
        async def scenario(app):
            with trio.fail_after(60), trio.CancelScope() as scope:

                def log(line):
                    if text in line:
                        scope.cancel()

                await run_migrations(app, log, pytest.fail)

        with opened(source, data) as app:
            trio.run(scenario, app)

    serve_until(HELD, "checked; waiting")
    with opened(OLD, data) as app:
        call(app, "put", "u29", old_user(-1))
    serve_until(NEW, "no such zip code")
    with opened(OLD, data) as app:
        assert call(app, "one", "u00") == old_user(0)


@pytest.mark.parametrize("steps", [0, 9])
def test_a_corrected_migration_must_fit_the_rows_that_are_already_converted(tmp_path, steps):
    started(OLD, tmp_path, "put", "old", old_user(1))
    started(NEW, tmp_path, "put", "new", {"name": "ann", "zip": "SW1"})
    with opened(NEW, tmp_path) as app:
        for _ in range(steps):
            step(app, size=1)
        assert "#migration" in stored(app, "users")["new"]
    edited = NEW.replace("zip: String }", "code: String }").replace("zip: to_s", "code: to_s")
    edited = corrected(edited.replace("to_int(u.zip)", "to_int(u.code)"), NEW)
    rows = "2 rows" if steps else "1 row"
    with pytest.raises(SomaError, match=rf"'zip' of 'User' was removed \({rows}\).*\[was zip\]"):
        started(edited, tmp_path, "one", "new")
    fixed = edited.replace("code: String }", "code: String [was zip] }")
    assert started(fixed, tmp_path, "one", "new") == {"name": "ann", "code": "SW1"}


def test_the_steps_of_a_migration_can_change_only_until_it_starts(tmp_path):
    fewer = corrected(NEW.replace("convert users(u: OldUser) into hashes { u.hash }", ""), NEW)
    started(OLD, tmp_path, "put", "old", old_user(1))
    started(fewer, tmp_path, "one", "old")
    started(NEW, tmp_path, "put", "new", {"name": "ann", "zip": "SW1"})
    with pytest.raises(SomaError, match=r"steps must stay: convert Shop\.users into Shop\.hashes"):
        started(fewer, tmp_path, "one", "old")
    with opened(NEW, tmp_path) as app:
        finish(app)
    assert started(fewer, tmp_path, "one", "old") == new_user(1)


def test_a_slot_moves_after_its_migration_has_finished_and_without_it(tmp_path):
    def moved(*migrations):
        source = counters(*migrations).replace("cell Shop", "cell Till")
        source = source.replace("persistent", "persistent, was Shop.cents")
        with opened(source, tmp_path) as app:
            check_schema_blocking(app, pytest.fail)
            return app.call("Till", "one", ["a"])

    started(counters(), tmp_path, "put", "a", 1)
    started(counters(TIMES), tmp_path, "put", "b", 150)
    with pytest.raises(SomaError, match=r"unfinished migration of 'Shop' \(1 row\)"):
        moved()
    with opened(counters(TIMES), tmp_path) as app:
        finish(app)
    with pytest.raises(SomaError, match="would convert its rows again"):
        moved(TIMES)
    assert moved() == started(counters(TIMES), tmp_path, "one", "a") == 100


def test_a_conversion_into_another_slot_must_expect_the_stored_rows(tmp_path):
    started(counters(), tmp_path, "put", "a", 1)
    source = counters("migrate 1 { convert cents(old: String) into texts { old } }")
    source = source.replace("memory {", "memory { texts: Map<String, String> [persistent]\n")
    with pytest.raises(SomaError, match=r"migration 1 expects String, .* \(1 row\)"):
        started(source, tmp_path, "one", "a")


def test_a_conversion_parses_a_row_of_json_as_get_does(tmp_path):
    with opened(OLD.replace("User>", "Any>").replace("user: Map", "user: Any"), tmp_path) as app:
        call(app, "put", "a", json.dumps(old_user(3)))
    with opened(NEW, tmp_path) as app:
        finish(app)
        assert stored(app, "users") == {"a": new_user(3)}


UNTYPED = """cell Shop {
    memory { notes: Map<String, Any> [persistent]  log: List<Any> [persistent] }
    on put(note: String) { notes.set("a", note)  log.append(note) }
    on read() { [notes["a"], log.values] }
    MIGRATION
}"""


@pytest.mark.parametrize("note", ["[1]", " [ 1.50 ] ", '{"a": 1}'])
def test_a_conversion_keeps_a_string_of_json_that_get_keeps(tmp_path, note):
    with opened(UNTYPED.replace("MIGRATION", ""), tmp_path) as app:
        call(app, "put", note)
    steps = "migrate 1 { convert notes(old: Any) { old }  convert log(old: Any) { old } }"
    with opened(UNTYPED.replace("MIGRATION", steps), tmp_path) as app:
        finish(app)
        assert call(app, "read") == [note, [note]]


@pytest.mark.parametrize(
    ("before", "parameter", "after", "warns"),
    [
        ("Any", "Any", "List<Any>", True),
        ("Any", "Any?", "List<Any>", True),
        ("String", "Any", "List<Any>", True),
        ("String", "String", "List<Any>", False),
        ("Any", "Any", "Any", False),
        ("List<Any>", "Any", "List<Any>", False),
    ],
)
def test_the_plan_warns_if_a_conversion_would_see_other_rows_than_get(
    tmp_path, before, parameter, after, warns
):
    def source(row, migration=""):
        program = UNTYPED.replace("String, Any>", f"String, {row}>")
        return program.replace("note: String", "note: Any").replace("MIGRATION", migration)

    with opened(source(before), tmp_path) as app:
        call(app, "put", [1] if "List" in before else "[1]")
        old, (row, _) = app.spec, call(app, "read")
    migration = f"migrate 1 {{ convert notes(old: {parameter}) {{ [old] }} }}"
    with opened(source(after, migration), tmp_path) as app:
        finish(app)
        assert (call(app, "read")[0] != [row]) is warns
        warnings = [x for x in compare(old, app.spec) if "String of JSON" in x.text]
        assert [x.is_warning for x in warnings] == [True] * warns
        assert not compare(app.spec, app.spec)


@pytest.mark.parametrize(
    ("row", "steps"),
    [
        (
            "String",
            "convert a(old: String) into b { old }  drop a } migrate 2 { convert b(old: Any)",
        ),
        (
            "Int",
            'convert a(old: Int) into b { "[{old}]" }  drop a } migrate 2 { convert b(old: Any)',
        ),
    ],
)
def test_the_plan_follows_strings_through_earlier_conversions(tmp_path, row, steps):
    before = f"""cell Shop {{
        memory {{ a: Map<String, {row}> [persistent] }}
        on put(row: {row}) {{ a.set("k", row) }}
    }}"""
    after = f"""cell Shop {{
        memory {{ b: Map<String, List<Any>> [persistent] }}
        on read() {{ b["k"] }}
        migrate 1 {{ {steps} {{ [old] }} }}
    }}"""
    with opened(before, tmp_path) as app:
        call(app, "put", 1 if row == "Int" else "[1]")
        old = app.spec
    with opened(after, tmp_path) as app:
        finish(app)
        assert call(app, "read") == [[1]]
        (warning,) = (x for x in compare(old, app.spec) if "String of JSON" in x.text)
        assert warning.text.startswith("migration 2 of 'Shop' reads a row of 'b'")


def test_a_drop_deletes_previous_values(tmp_path):
    with opened(OLD.replace("Int> [persistent", "Int> [persistent, versioned"), tmp_path) as app:
        for _ in range(2):
            call(app, "like", "a")
    with opened(NEW, tmp_path) as app:
        assert stored(app, "likes#changes")
        finish(app)
        assert stored(app, "likes#changes") == {}


def test_a_conversion_sees_renamed_fields_and_defaults(data):
    renamed = NEW.replace("{ name: String", "{ nick: String [was name]").replace("u.name", "u.nick")
    renamed = renamed.replace("hash: String }", 'hash: String, lang: String = "en" }', 1)
    renamed = renamed.replace("{ name: u.nick,", "{ nick: u.nick,").replace(
        "u.hash", "u.hash + u.lang"
    )
    with opened(renamed, data) as app:
        for _ in range(2):
            assert call(app, "named", "n6")[0] == {"nick": "n6", "zip": "6"}
            assert call(app, "hash_of", "u06") == "h6en"
            finish(app)
        assert stored(app, "users")["u06"] == new_user(6)


def test_the_dashboard_does_not_quote_an_encrypted_row_that_fails(tmp_path):
    failing = 'migrate 1 { convert cents(old: Int) { round(decimal("x{old}")) } }'
    old, new = (counters(m).replace("persistent", "persistent, encrypted") for m in ("", failing))
    with opened(old, tmp_path) as app:
        call(app, "put", "a", 4711)
    with opened(new, tmp_path) as app:
        with pytest.raises(SomaError, match="4711"):
            finish(app)
        assert app.migrations.status["Shop"]["text"] == "a row cannot be converted; see the log"
