"""A copy is listed if it may reach further readers, and only then."""

import pytest

from tests.compiler.access.versions import kinds_between, route_text, sides_of

pytestmark = pytest.mark.slow

BILLS = """
cell type Role { variants { Admin, Clerk, Guest } }
cell type Bill { org: Int, payer: String, title: String }
cell type Entry { org: Int, row: Int, text: String }
cell A [user] {
    memory {
        orgs: Map<Int, String>
        members: Map<(Int, String), Role> [tenant(_key[0])]
        bills: Map<Int, Bill> [tenant(org)]
        log: Map<Int, Entry> [tenant(org)]
        drafts: Map<Int, Entry> [tenant(org)]
        memos: Map<(Int, Int), String> [tenant(_key[0])]
        board: Map<Int, String> [public]
    }
    tenant org in orgs { members[(org, caller.user)] }
    policy "fixed" [write] for o in orgs { false }
    policy "staff" [write] for (key, m) in members { is_staff(key[0], caller.user) }
    policy "bills" for b in bills { is_staff(b.org, caller.user) || b.payer == caller.user }
    policy "log" for e in log { is_staff(e.org, caller.user) }
    policy "memos" for (key, m) in memos { is_staff(key[0], caller.user) }
    on is_staff(org: Int, user: String) -> Bool {
        members[(org, user)] == Admin || members[(org, user)] == Clerk
    }
    on note(org: Int, row: Int, text: String) { log.set(next_id(), { org, row, text }) }
    on r(req: Request, id: Int, other: Int, title: String) [POST "/r"] {
        let bill = bills[id] ?? fail(404, "None.")
        CODE
    }
}
"""
RETITLE = "bills.set(id, { ...bill, title })\n"
MENTION = 'note(bill.org, id, "now {title}")\n'


@pytest.mark.parametrize(
    "code",
    [
        "note(bill.org, 0, bill.title)",
        RETITLE + MENTION,
        'memos.set((bill.org, 1), title)\n note(bill.org, 0, "a memo says {title}")',
    ],
    ids=["to fewer readers", "an entry about a write", "a tenant in a key"],
)
def test_a_value_that_reaches_no_further_reader_is_no_copy(code):
    assert "copy " not in route_text(BILLS.replace("CODE", code), "A.r")


COPIES = {
    "to more readers": (
        "log to bills: text",
        """require is_staff(bill.org, req.user) else 403 "No."
        let entry = log[other] ?? fail(404, "None.")
        bills.set(id, { ...bill, title: «title»«entry.text» })""",
    ),
    "as a whole row": (
        "log to drafts: row, text",
        "«»«drafts.set(id, log[other] ?? fail(404, 0))»",
    ),
    "to another tenant's staff": ("bills to log: title", "note(«bill.org»«other», 0, bill.title)"),
    "after a sentence has stored it": ("log to bills: row, text", f"{MENTION}«»«{RETITLE}»"),
    "beside a field that has it too": (
        "log to bills: text",
        f"«»«{RETITLE}»note(bill.org, 0, title)",
    ),
    "in public, before a sentence": ("log to board: text", f"«»«board.set(1, title)\n»{MENTION}"),
    "in public, after both": (
        "bills to board: title",
        f"{RETITLE}{MENTION}«»«board.set(1, title)»",
    ),
    "an id in public": ("log to board: row", f'{RETITLE}{MENTION}«»«board.set(1, "{{id}}")»'),
}


@pytest.mark.parametrize("name", COPIES)
def test_a_copy_that_may_reach_further_readers_is_listed_and_fails(name):
    line, code = COPIES[name]
    old, new = sides_of(BILLS.replace("CODE", code))
    assert f"copy {line}" in route_text(new, "A.r")
    assert "changed" in kinds_between(old, new)
