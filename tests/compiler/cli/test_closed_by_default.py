"""Annotations that would leave a handler open are errors, and jobs keep to themselves."""

from pathlib import Path

import pytest

from somac.cli.commands import invoke
from somac.cli.pipeline.compile_pipeline import read_runnable

JOBS = """memory { done: List<String> [persistent] }
    on pay(id: String) { later mail(id) [unique id, in 1s]  later ship(id) [unique id, in 2s] }
    on mail(id: String) { done.append("mail") }
    on ship(id: String) { done.append("ship") }"""

# The members of a cell, a part of the message, and whether they are rejected.
TRAPS = [
    ("on a() [cached] { 1 }", "'cached' has no effect", True),
    ("on a() [admin] { 1 }", "looks like an access rule", True),
    ("on a() [public, user] { 1 }", "both `public` and restricted", True),
    ("on _a() [user] { 1 }", "is private", True),
    ('on ws(m: String) { publish("said", m) }', "every WebSocket client", False),
    ("on a() { Tokens.token_for() }", "imported cell 'Tokens': token_for", False),
    (JOBS, "same `unique` key", False),
    ('memory { m: Map<String, Int> } on a() { m.set("__n", 1) }', "begin with `__`", False),
]


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("lib").mkdir()
    Path("lib/tokens.cell").write_text("cell Tokens { on token_for() { 1 } }")

    def write(members, more=""):
        imports = "use lib::tokens\n" if "Tokens" in members else ""
        Path("app.cell").write_text(f"{imports}cell A {{\n    {members}\n}}\n{more}")

    return write


@pytest.mark.parametrize(("members", "message", "is_rejected"), TRAPS)
def test_only_a_misleading_annotation_is_rejected(project, capsys, members, message, is_rejected):
    project(members)
    assert invoke(["check", "app.cell"]) == is_rejected
    assert (message in "".join(capsys.readouterr())) == is_rejected
    assert (read_runnable("app.cell") is None) == is_rejected


@pytest.mark.slow
def test_unique_job_keys_are_per_handler(project):
    once = 'pay("o1")  pay("o1")  advance_clock(5s)\nassert job_status("o1").state == "done"\n'
    test = f'{once}{once}assert done.list == ["mail", "ship", "mail", "ship"]'
    project(JOBS, f'cell test T {{ test "jobs" {{ {test} }} }}')
    assert invoke(["test", "app.cell"]) == 0


@pytest.mark.slow
def test_the_status_of_a_job_quotes_no_secret(project):
    members = """memory { vault: Map<String, Any> [encrypted] }
    on go() {
        vault.set("k", { pin: 1234 })
        later add(vault.get("k")) [unique "add", pause 1h]
        later post() [unique "post", pause 1h]
    }
    on add(row: Any) { row + 1 }
    on post() [outside] { { error: "https://chat.example/T1/abc: status code 500" } }"""
    test = """go()  advance_clock(1s)
        assert contains(job_status("add").error, "encrypted data")
        assert job_status("post").error == "https://chat.example/…: status code 500" """
    project(members, f'cell test T {{ test "errors" {{ {test} }} }}')
    assert invoke(["test", "app.cell"]) == 0
