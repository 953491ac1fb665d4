"""A client cannot hide a row from a rule or from `unique` by a key that begins with `__`."""

import pytest

from somac.load import load_text
from somac.manifest import load_manifest
from somart import App, SomaError, StandaloneEngine
from somart.core.base.editions import LATEST
from tests.support.programs import compile_program

CLUB = """cell Club {
    memory { members: Map<String, Map> [persistent PROPERTY]  counts: Map<String, Int> }
    on join(id: String) {
        if !members.has(id) { counts.set("members", (counts.get("members") ?? 0) + 1) }
        members.set(id, map("email", id))
    }
    on visit(id: String) { counts.set(id, (counts.get(id) ?? 0) + 1) }
    on email(id: String) { members.get(id).email }
    MORE
}"""
COUNTED = 'members.len == (counts.get("members") ?? 0)'
RULE = f'rule "r" {COUNTED}'
KEYED = 'rule "r" (counts.get(_id) ?? 0) >= 0'


def unit(tmp_path, more="", prop="", toml="", edition=LATEST):
    (tmp_path / "soma.toml").write_text(f'[package]\nname = "club"\n{toml}')
    source = CLUB.replace("MORE", more).replace(" PROPERTY", prop and f", {prop}")
    return load_text(source, edition=edition).program, load_manifest(str(tmp_path / "app.cell"))[0]


def app_of(program, manifest, engine=None):
    return App(compile_program(program, manifest), engine)


def rejected(app):
    """Return the handlers that reject a reserved key."""
    found = {}
    for handler in ("join", "visit"):
        app.call("Club", handler, ["_a"])
        try:
            app.call("Club", handler, ["__a"])
        except SomaError as error:
            found[handler] = error.status, "cannot begin with __" in str(error)
    assert set(found.values()) <= {(422, True)}
    return list(found)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"more": "on all() { members.keys }"}, []),
        ({"prop": "unique(email)"}, ["join"]),
        ({"more": RULE}, ["join"]),
        (
            {"toml": f"[verify.rules]\nr = '{KEYED[9:]}'", "more": "on n() { members.len }"},
            ["join"],
        ),
        ({"toml": f"[verify.rules]\nr = '{COUNTED}'"}, ["join"]),
        ({"more": KEYED}, []),
        ({"more": KEYED, "prop": "capacity(9)"}, ["join"]),
        ({"more": f"{KEYED} on all() {{ counts.values }}"}, ["visit"]),
        (
            {"more": 'rule "r" [enforced] !members.has(_id) || counts.has("members")'},
            ["join", "visit"],
        ),
        ({"more": f'{RULE} on mark() {{ counts.set("__mark", 1) }}'}, ["join"]),
        ({"more": f'{RULE} on mark() {{ members.set("__mark", map()) }}'}, []),
        ({"more": f'{RULE} on mark() {{ join("__mark") }}'}, []),
    ],
)
def test_only_slots_whose_scans_matter_reject_reserved_keys(tmp_path, options, expected):
    assert rejected(app_of(*unit(tmp_path, **options, edition=None))) == expected


def test_a_stored_reserved_key_can_still_be_written(tmp_path):
    for more in ("", RULE):
        app = app_of(*unit(tmp_path, more), StandaloneEngine(tmp_path / "data"))
        app.call("Club", "join", ["__a"])
        assert app.call("Club", "email", ["__a"]) == "__a"
        app.close()
