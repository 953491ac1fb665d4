"""`unique(…)` in the checker, on existing data and on rows that are not Maps."""

import pytest

from somac.cli.commands import invoke


@pytest.fixture
def soma(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    def run(source, command, *arguments):
        (tmp_path / "app.cell").write_text(source)
        status = invoke([command, "app.cell", *arguments])
        return status, "".join(capsys.readouterr())

    return run


def users(properties, more=""):
    return f"""cell A {{
        memory {{ users: Map<String, Map> [{properties}] }}
        on put(id: String, email: String) {{ users.set(id, map("email", email))  users.len }}
        {more}
    }}"""


@pytest.mark.slow
def test_stored_duplicates_stay_readable_and_writable(soma):
    for key in "ab":
        soma(users("persistent"), "run", "put", key, "same")
    source = users("persistent, unique(email)")
    warning = "warning: unique(email) of 'users' does not hold for 2 stored rows: users 'a', 'b'"
    assert soma(source, "run", "put", "a", "same") == (0, f"2\n{warning}\n")
    assert soma(source, "run", "put", "c", "same")[0] == 1


@pytest.mark.parametrize(
    "write",
    ['users.set(i, to_json(map("email", "e")))', 'users.append(map("email", "e"))'],
)
def test_json_strings_and_log_records(soma, write):
    source = users("unique(email)", f"on run() {{ for i in [1, 2] {{ {write} }} }}")
    assert "unique(email) of slot 'users' violated" in soma(source, "run")[1]


def test_a_property_that_the_program_defines_is_not_enforced(soma):
    source = users("unique(email)", 'on run() { put("a", "e")  put("b", "e") }')
    assert soma("cell property unique { }\n" + source, "run") == (0, "2\n")


def test_weak_consistency_is_rejected_under_the_edition(soma, tmp_path):
    source = users("persistent, unique(email)", "scale { replicas: 3, consistency: eventual }")
    status, output = soma(source, "check")
    assert status == 0
    assert "cannot be enforced" in output
    (tmp_path / "soma.toml").write_text('edition = "2027"')
    assert soma(source, "check")[0] == 1
