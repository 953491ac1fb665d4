"""A client cannot hide a row from a rule or from `unique` by a key that begins with `__`."""

from somac.load import load_text
from somac.manifest import load_manifest
from somart import App, StandaloneEngine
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


def unit(tmp_path, more="", prop="", toml=""):
    (tmp_path / "soma.toml").write_text(f'[package]\nname = "club"\n{toml}')
    source = CLUB.replace("MORE", more).replace(" PROPERTY", prop and f", {prop}")
    return load_text(source).program, load_manifest(str(tmp_path / "app.cell"))[0]


def app_of(program, manifest, engine=None):
    return App(compile_program(program, manifest), engine)


def test_a_stored_reserved_key_can_still_be_written(tmp_path):
    for more in ("", RULE):
        app = app_of(*unit(tmp_path, more), StandaloneEngine(tmp_path / "data"))
        app.call("Club", "join", ["__a"])
        assert app.call("Club", "email", ["__a"]) == "__a"
        app.close()
