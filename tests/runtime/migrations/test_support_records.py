"""The support page's scans, forms and history, on data that other versions have stored."""

import json
from functools import partial

import pytest
import trio

from somart.core.base import limits
from somart.core.base.secret_text import MASK
from somart.core.operations.dashboard.support_api import Operator, respond
from somart.core.schema.start import check_schema_blocking
from somart.core.values.masking import mask
from tests.runtime.migrations.migration_steps import call, finish, opened, started, stored

pytestmark = pytest.mark.slow

INTS = "rows: Map<Int, Int> [persistent]"
PUT = "on put(key: Int, n: Int) { rows.set(key, n) }"


def shop(slot=INTS, rest=PUT):
    return f"cell Shop {{\n memory {{ {slot} }}\n {rest}\n}}"


def send(app, do, slot="rows", **content):
    body = json.dumps({"do": do, "slot": f"Shop.{slot}", **content}).encode()
    status, response = trio.run(respond, app, Operator("olga", True, lambda *_: None), body)
    assert status == 200, response
    return response


def save(app, key, **fields):
    send(app, "save", key=key, version=send(app, "show", key=key)["version"], fields=fields)


def history(app, key, slot="rows"):
    changes = send(app, "show", slot, key=key)["history"]
    changes = [change for change in changes if change["action"] != "created"]
    return [(change["by"], *change["fields"][0][1:]) for change in changes]


@pytest.mark.parametrize("sort", ["", "_value"])
def test_a_scan_says_when_it_stops_and_continues_to_the_exact_result(sort, tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "SCAN_ROWS", 40)
    monkeypatch.setattr(limits, "SORTED_BY_DEFAULT", 10)
    with opened(shop(), tmp_path) as app:
        with app.transaction():
            for key in range(100, 250):
                app.Shop.rows.local.set(key, key % 13)
        search = partial(send, app, "list", sort=sort, filters=[["_value", "at least", "2"]])
        pages = [search()]
        while pages[-1]["cursor"]:
            pages.append(search(cursor=pages[-1]["cursor"]))
    assert (pages[0]["has_stopped"], pages[0]["examined"]) == (True, 40)
    expected = [key for key in range(100, 250) if key % 13 >= 2]
    if sort:
        expected.sort(key=lambda key: key % 13)
    complete = [page for page in pages if not page["has_stopped"]]
    assert [int(row["key"]) for page in complete for row in page["rows"]] == expected


@pytest.mark.parametrize(
    ("slot", "migration", "expected"),
    [
        ("cents: Map<Int, Int> [persistent, was rows]", "", [("olga", "5", "6")]),
        ("rows: Map<Int, Int> [persistent, encrypted]", "", [("olga", MASK, MASK)]),
        (INTS, "convert rows(n: Int) { n * 100 }", [("olga", "5", "6")]),
        (INTS, "convert keys rows(key: Int) { key + 1 }", []),
        ("other: Map<Int, Int> [persistent]", "drop rows", []),
    ],
)
def test_edit_records_follow_changes_of_their_slot(slot, migration, expected, tmp_path):
    for key in (0, 1):
        started(shop(), tmp_path, "put", key, 5)
    with opened(shop(), tmp_path) as app:
        save(app, "1", _value="6")
    with opened(shop(slot, migration and f"migrate 1 {{ {migration} }}"), tmp_path) as app:
        check_schema_blocking(app, print)
        if migration:
            finish(app)
        (record,) = stored(app, "#edits").values()
        assert history(app, "1", slot.partition(":")[0]) == expected
        with app.transaction():
            assert bool(app.edit_log.purged(record)) == bool(expected)


def test_previous_values_without_an_author_are_shown_and_converted(tmp_path):
    slot = INTS.replace("persistent", "persistent, versioned")
    started(shop(slot), tmp_path, "put", 1, 1)
    with opened(shop(slot), tmp_path) as app:
        with app.transaction():  # no call, so the record has no author, as in version 0.5.0
            app.Shop.rows.local.set(1, 2)
        assert ["by" in record for record in stored(app, "rows#changes").values()] == [True, False]
        save(app, "1", _value="3")
    with opened(shop(slot, "migrate 1 { convert rows(n: Int) { n * 100 } }"), tmp_path) as app:
        finish(app)
        assert history(app, "1") == [("olga", "200", "300"), (None, "100", "200")]


def test_untyped_fields_keep_their_types_and_ephemeral_edits_stay_off_the_disk(tmp_path):
    slots = "rows: Map<String, Any> [ephemeral]\n other: Map<String, Int> [persistent]"
    put = 'on put() { rows.set("k", { n: 1, zip: "01", tags: [1] }) }'
    with opened(shop(slots, put), tmp_path) as app:
        call(app, "put")
        save(app, "k", n="2", zip="02", tags=["List", [["Int", "1"], ["String", "fleeting"]]])
        assert stored(app, "rows") == {"k": {"n": 2, "zip": "02", "tags": [1, "fleeting"]}}
        assert history(app, "k") == [("olga", "1", "2")]
    assert not any(b"fleeting" in file.read_bytes() for file in tmp_path.glob("soma.db*"))


@pytest.mark.parametrize(
    "prefix",
    [
        "$2b$12$",
        "argon2$argon2id$v=19$",
        "pbkdf2_sha256$1$",
        "pbkdf2:sha256:1$",
        "scrypt:1:",
        "$6$",
    ],
)
def test_imported_hashes_are_masked_at_any_depth(prefix):
    hashed = prefix + "a" * 43
    row = {"old": [hashed], "json": json.dumps({"login": hashed, "n": 1}), "price": "$5$"}
    assert mask(row) == {"old": [MASK], "json": f'{{"login": "{MASK}", "n": 1}}', "price": "$5$"}


def test_credentials_are_masked_by_their_names():
    names = ["reset_hash", "private_key", "totp_seed", "recovery_codes"]
    row = dict.fromkeys([*names, "hashtag", "geohash", "commit_hash"], "text")
    assert mask(row) == row | dict.fromkeys(names, MASK)


def test_history_infers_no_new_value_where_rows_expire(tmp_path):
    with opened(shop(INTS.replace("]", ", versioned, ttl(1d)]")), tmp_path) as app:
        call(app, "put", 1, 1)
        call(app, "put", 1, 2)
        save(app, "1", _value="3")
        assert history(app, "1") == [("olga", "2", "3"), (None, "1", None)]
