"""The solver compares a policy with its recorded source."""

import pytest

from somac.manifest import Manifest
from somac.verify.access_table.comparison import changes_since
from somac.verify.access_table.recording import table_of
from tests.compiler.access.team_program import teams
from tests.compiler.access.versions import changes_between, checked, kinds_between

pytestmark = pytest.mark.slow

SHEETS = """
const LEVEL = 30
setting OPEN_LEVEL: Int = 50
cell type Kind { variants { Open, Shared, Secret } }
cell type Sheet { owner: String, editor: String, kind: Kind, readers: List<String>, until: Int }
cell A [user] {
    memory {
        sheets: Map<Int, Sheet> [persistent]
        levels: Map<String, Int> [persistent, public]
    }
    on level(user: String) -> Int { levels[user] ?? 0 }
    policy "sheets" MARKS for s in sheets { CONDITION }
    on show(id: Int) [GET "/s"] { sheets[id] }
}
"""
OWN, LISTED = "s.owner == caller.user", "contains(s.readers, caller.user)"
SENIOR = "level(caller.user) >= LEVEL"


def sheets(condition, marks=""):
    return SHEETS.replace("CONDITION", condition).replace("MARKS", marks)


@pytest.mark.parametrize(
    ("narrow", "wide"),
    [
        (OWN, f"{OWN} || s.editor == caller.user"),
        (f"{OWN} || {LISTED}", f"{OWN} || {LISTED} || len(s.readers) == 0"),
        (SENIOR, "level(caller.user) >= 10"),
        (f"{OWN} && s.until > now_ms()", OWN),
        (f"{OWN} && s.until > now_ms()", f"{OWN} && s.until >= now_ms()"),
        ("s.kind == Open", "s.kind != Secret"),
        ("level(caller.user) > OPEN_LEVEL", "level(caller.user) >= OPEN_LEVEL"),
        ('contains(caller.roles, "staff")', "true"),
        ("false", OWN),
    ],
)
def test_wider_fails_and_narrower_passes(narrow, wide):
    narrow, wide = (sheets(condition, "[any_caller]") for condition in (narrow, wide))
    assert kinds_between(narrow, wide) == {"wider"}
    assert kinds_between(wide, narrow) == {"narrower"}


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (f"{OWN} || {LISTED}", f"{LISTED} || caller.user == s.owner"),
        ("s.kind == Open || s.kind == Shared", "s.kind != Secret"),
        (SENIOR, "(levels[caller.user] ?? 0) > 29"),
    ],
)
def test_an_equal_condition_passes_both_ways(old, new):
    assert kinds_between(sheets(old), sheets(new)) == {"equal"}
    assert kinds_between(sheets(new), sheets(old)) == {"equal"}


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("LEVEL = 30", "LEVEL = 10"),
        ("?? 0", "?? 99"),
        ('"sheets" ', '"all" [read] for s in sheets { true }\n policy "sheets" [write] '),
        (f'policy "sheets"  for s in sheets {{ {SENIOR} }}', ""),
    ],
)
def test_a_constant_a_helper_and_the_operations_are_part_of_a_policy(old, new):
    assert "wider" in kinds_between(sheets(SENIOR), sheets(SENIOR).replace(old, new))


def test_a_public_policy_admits_an_anonymous_caller():
    old, new = (sheets("s.kind == Open", x) for x in ("[any_caller]", "[any_caller, public]"))
    change, *_ = changes_between(old, new)
    assert ("caller", "anonymous") in change.details


def test_the_example_has_the_caller_the_row_and_the_data_that_decide():
    old = sheets(f"{SENIOR} && s.kind == Open")
    (change,) = changes_between(old, old.replace("LEVEL = 30", "LEVEL = 29"))
    details = dict(change.details)
    assert (details["was"], details["now"]) == ("const LEVEL = 30", "const LEVEL = 29")
    assert details["caller"] == 'the user "id1"'
    assert details["row"].endswith("has kind = Open")
    assert details["given"] == 'levels["id1"] has the value = 29'


@pytest.mark.parametrize("until", [0, 1_700_000_000_000])
def test_the_example_has_a_small_key_even_if_a_field_cannot_be_small(until):
    old, new = (
        sheets(condition, "[any_caller]").replace("for s in", "for (id, s) in")
        for condition in (OWN, f"{OWN} || (s.until == {until} && (id > 9999 || id == 7))")
    )
    (change,) = changes_between(old, new)
    key = dict(change.details)["row"].removeprefix("sheets[").partition("]")[0]
    assert key == "7"


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ('starts_with(s.owner, "ab")', 'starts_with(s.owner, "abc")'),  # narrower, but not modelled
        ("OPEN_LEVEL: Int = 50", "OPEN_LEVEL: Int = 60"),
    ],
)
def test_what_the_solver_cannot_decide_has_changed_and_is_not_called_wider(old, new):
    source = sheets('starts_with(s.owner, "ab") && level(caller.user) > OPEN_LEVEL')
    assert kinds_between(source, source.replace(old, new)) == {"changed"}


def test_an_edited_record_cannot_pass_for_the_old_policy():
    recorded, program = table_of(checked(sheets(OWN))), checked(sheets("true"))
    recorded.slots["sheets"].text = recorded.slots["sheets"].text.replace(OWN, "true")
    (change,) = changes_since(recorded, table_of(program), program, Manifest())
    assert change.fails
    assert "cannot be compared" in change.sentence


@pytest.mark.parametrize(
    ("old", "new"),
    [("owner", "author"), ("sheets", "tables"), ("Secret", "Hidden")],
)
def test_a_rename_is_reported_as_one(old, new):
    source = sheets(f"{OWN} && s.kind != Secret")
    (change,) = changes_between(source, source.replace(old, new))
    assert change.sentence.startswith(f"renamed: `{old}` is now `{new}`;")


def test_a_rename_does_not_hide_a_wider_policy():
    renamed = sheets(f"{OWN} || s.kind == Open", "[any_caller]").replace("owner", "author")
    assert kinds_between(sheets(OWN), renamed) == {"renamed", "wider"}


def test_another_string_is_no_rename():
    assert kinds_between(sheets('s.owner == "root"'), sheets('s.owner == "id"')) == {"wider"}


def test_a_cascade_from_a_renamed_slot_is_not_wider():
    old = teams().replace("references(_key[0] -> orgs)", "references(_key[0] -> orgs, cascade)")
    assert kinds_between(old, old.replace("orgs", "groups")) == {"renamed"}


def test_switching_to_another_field_is_no_rename():
    assert kinds_between(sheets(OWN), sheets("s.editor == caller.user")) == {"wider"}


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("Admin, Member", "Admin, Member, Viewer"),
        ("caller.user)] }", "caller.user)] ?? Member }"),
        ("references(_key[0] -> orgs)", "references(_key[0] -> orgs, cascade)"),
    ],
)
def test_roles_tenants_and_cascades_give_access(old, new):
    assert "wider" in kinds_between(teams(), teams().replace(old, new))


def test_a_slot_that_leaves_its_tenant_fails_the_comparison():
    without_tenant = teams().replace("Doc> [persistent, tenant(org)]", "Doc> [no_tenant]")
    policy = 'policy "own" for d in docs { d.author == caller.user }\n on is_member'
    assert "wider" in kinds_between(teams(), without_tenant.replace("on is_member", policy))
    public = without_tenant.replace("no_tenant", "no_tenant, public")
    assert any(change.fails for change in changes_between(teams(), public))


def test_a_new_slot_needs_a_review():
    source = sheets(OWN).replace("memory {", "memory {\n more: Map<Int, Int> [persistent, public]")
    assert kinds_between(sheets(OWN), source) == {"changed"}
    assert kinds_between(source, sheets(OWN)) == {"narrower"}
