"""The search finds bugs seeded in realistic programs, and reaches each of their writes."""

import re
import shutil
from contextlib import closing

import pytest

from somac.frontend.nodes import DataRule
from somac.frontend.program import sections
from somac.load import load
from somac.manifest import load_manifest
from somac.verify.search import PriorResults, SearchBudget, explore
from somac.verify.search.explorer import ProgramExplorer
from somac.verify.search.replay import broken_after
from somac.verify.search.searches.search_schedule import ONE_NODE
from tests.support.paths import ROOT

MORE_RULES = {
    "ledger": """rule "L8 a settled transfer never changes"
        for old -> new in transfers where old != () && old.status != "pending" { new == old }""",
    "rooms": "",
    "conduit": """rule "C1 comments" for c in comments { articles.has(c.article) }
        rule "C2 favorites" for (key, liked) in favorites { articles.has(key[0]) }
        rule "C3 authors" for old -> new in articles where old != () && new != () {
            new.author == old.author
        }
        rule "C4 slugs" for a in articles, b in articles where a.slug == b.slug { a.id == b.id }
        rule "C5 follows" for (key, yes) in follows { users.has(key[1]) }""",
}
# The rule that a bug violates, a pattern in the correct program and its replacement.
BUGS = {
    "pending-debits-ignored": ("L3", r"spent = from.debits_pending \+", "spent ="),
    "expiry-after-posting": ("L8", ' && transfer.status == "pending" {', " {"),
    "transfer-id-reused": ("L4", "require !transfers.has.*", ""),
    "partial-post-keeps-hold": ("L4", r"-transfer.amount, posted", "-posted, posted"),
    "posts-more-than-reserved": ("L5", " && part <= transfer.amount", ""),
    "across-ledgers": ("L6", "require from.ledger == to.ledger.*", ""),
    "reschedule-skips-check": ("R1", r"save\((\{ ...owned)", r"bookings.set(id, \1"),
    "room-of-another-org": ("R3", r" && room.org == me\(req\).org", ""),
    "one-seat-too-many": ("R4", "booking.taken < room", "booking.taken <= room"),
    "attends-twice": ("R5", "require !attendees.has.*", ""),
    "last-admin-leaves": ("R6", "admins > 1", "admins > 0"),
    "attendees-orphaned": ("R7", "for key in attendees.keys.*", ""),
    "comments-orphaned": ("C1", "for comment in comments_of.*", ""),
    "only-own-favorite-removed": ("C2", r"(k\[0\] == id)\)", r"\1 && k[1] == req.user)"),
    "editor-becomes-author": (
        "C3",
        r"old = by_slug\(slug\)",
        "old = { ...by_slug(slug), author: Users.me(req).id }",
    ),
    "slug-without-id": ("C4", r" \{a.id\}", ""),
}
QUICK = ("expiry-after-posting", "attends-twice", "editor-becomes-author")
PROGRAMS = {"L": "ledger", "R": "rooms", "C": "conduit"}


def written(folder, name, pattern="", replacement=""):
    """Write a program with its rules and without its tests, which would guide the search."""
    if name == "conduit":
        shutil.copytree(ROOT / "examples/conduit", folder, dirs_exist_ok=True)
        text = (folder / "main.cell").read_text().replace("use lib::tests", "")
        if pattern:  # This policy would reject the faulty writes.
            text = text.replace("{ a.author == caller.user }", "{ true }")
            text = re.sub(r"on (update|remove)\(", r"\g<0>req: Request, ", text)
    else:
        text = (ROOT / f"bench/proofs/{name}/main.cell").read_text()
        (folder / "soma.toml").write_text('[package]\nname = "app"\n')
    text, count = re.subn(pattern, replacement, text, count=1)
    assert count == 1
    path = folder / "main.cell"
    path.write_text(text.replace("    scale {", f"    {MORE_RULES[name]}\n    scale {{"))
    return path, load(path).program, load_manifest(path)[0]


@pytest.mark.parametrize(
    "bug",
    [pytest.param(x, marks=pytest.mark.slow if x in QUICK else pytest.mark.soak) for x in BUGS],
)
def test_a_seeded_bug_is_found_and_replays(tmp_path, bug):
    label, *edit = BUGS[bug]
    path, program, manifest = written(tmp_path, PROGRAMS[label[0]], *edit)
    names = [rule.name for cell in program.cells for rule in sections(cell, DataRule)]
    [name] = [one for one in names if one.startswith(label)]
    findings = explore(program, manifest, None, PriorResults({*names} - {name})).findings
    [found] = [one for one in findings if one.prop == name]
    print("", f"{bug}: {name}: {found.sentence}", *found.calls, sep="\n  ")
    assert found.status == "fail"
    steps = [step.title for step in found.trace]
    assert broken_after(path, name, steps)
    assert not broken_after(path, name, steps[:-1])


@pytest.mark.soak
@pytest.mark.parametrize("name", MORE_RULES)
def test_every_writing_handler_commits(tmp_path, name):
    explorer = ProgramExplorer(*written(tmp_path, name)[1:])
    with closing(explorer):
        seen = explorer.search(SearchBudget())
        with explorer.model(ONE_NODE, ()) as model:
            writers = {one.name for one in model.actions.entry_points}
    print(f"\n{name}:", *sorted(handler for _, handler in explorer.world.committed))
    assert writers == explorer.world.committed
    assert not seen.violations
