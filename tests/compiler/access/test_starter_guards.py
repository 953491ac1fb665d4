"""Without any one of its policies or guards, the product starter fails its own checks."""

import re

import pytest

from somac.cli.source_commands.new import STARTERS
from somac.formatter import format_text
from tests.support.commands import call_soma

pytestmark = [pytest.mark.slow, pytest.mark.soak]

STARTER = STARTERS / "product"
REMOVALS = {
    r'(policy "[^{]+)\{[^}]+\}': r"\1{ true }",
    r"(?s)\brequire (.+?)\s+else \d+ (\"[^\"]+\"|\w+(\(\w+\))?)( at \w+)?": r"let _ = \1",
    r"(?m)^ +(emit |sign_out\(|revoke_access\(|\w+_(hashes|changes)\.delete\().+": "",
    r"(?<!on )withdraw_invitations\(.+?\)": "print(org)",
    r"reauthenticate\(req.user, \w+\)": "account_of(req.user)",
    r"check_(email_)?link\(req, email, token\)|check_title\(\w+\.title\)|check_name\(name\)": "",
    r"checked_hash\(password\)": "hash_password(password)",
    r"owned_org\(org, [\w.]+\)": "visible_org(org)",
    r"tenant\(org\),\s+": "",
    r'"/api", user\]': '"/api"]',
}
"""Each kind of guard, and what is left without it."""


def mutants():
    for path in (STARTER / "main.cell", *sorted(STARTER.glob("lib/*.cell"))):
        text = path.read_text()
        for pattern, replacement in REMOVALS.items():
            for guard in re.finditer(pattern, text):
                before = text[: guard.start()]
                mutant = before + guard.expand(replacement) + text[guard.end() :]
                line = before.count("\n") + 1
                yield pytest.param(path.relative_to(STARTER), mutant, id=f"{path.name}:{line}")


@pytest.fixture(autouse=True)
def in_new_project(tmp_path, monkeypatch):
    call_soma("new", tmp_path, "--template", "product").check()
    monkeypatch.chdir(tmp_path)


def passes_its_checks():
    return call_soma("test").code == 0 and call_soma("verify").code == 0


def test_the_unchanged_starter_passes():
    assert passes_its_checks()


@pytest.mark.parametrize(("file", "mutant"), list(mutants()))
def test_a_removed_guard_is_noticed(file, mutant):
    assert format_text(mutant).text, "the removal has left a syntax error"
    file.write_text(mutant)
    assert not passes_its_checks()
