"""A read that decides a write is an error if a policy may hide the rows that it looks for."""

import pytest

from tests.compiler.access.check_errors import codes_of, errors_of
from tests.support.commands import call_soma

PRIVATE = """
cell type Booking { room: Int, owner: String, hours: Int }
cell type Limit { most: Int }
cell Rooms [user] {
    memory {
        bookings: Map<Int, Booking>
        limits: Map<String, Limit>
        totals: Map<Int, Int> [public]
    }
    policy "private" for b in bookings { b.owner == caller.user || contains(caller.roles, "staff") }
    policy "for staff" for limit in limits { contains(caller.roles, "staff") }
    on of_room(room: Int) -> List<Booking> { bookings.values |> filter(b => b.room == room) }
    on book(req: Request, room: Int, name: String) [POST "/rooms"%s] {
        %s
        bookings.set(next_id(), { room, owner: req.user, hours: 1 })
    }
}"""
NO = 'else 409 "no"'
MISLED = [
    f"require !any(bookings.values, b => b.room == room) {NO}",
    f"require all(bookings.values, b => b.room != room) {NO}",
    f"require count(bookings.values, b => b.room == room) < 3 {NO}",
    f"require count(bookings.values, row => row.room == room) == 0 {NO}",
    f"require bookings.len < 100 {NO}",
    f"require len(of_room(room)) == 0 {NO}",
    f"require of_room(room) == [] {NO}",
    f'let used = of_room(room) |> sum_by("hours")\n require used + 1 <= 8 {NO}',
    f"require find(bookings.values, b => b.room == room) == () {NO}",
    f"require !contains(bookings.values |> map(b => b.room), room) {NO}",
    f"require !any(bookings.values, b => b.room == room && b.owner != req.user) {NO}",
    f"require !any(bookings.values, b => b.room == room || b.owner == req.user) {NO}",
    f"require count(bookings.values, b => b.owner == name) < 3 {NO}",
    f"require !bookings.has(room) {NO}",
    f"let b = bookings[room]\n require b == () || b.owner == req.user {NO}",
    f"for b in bookings.values {{ require b.room != room {NO} }}",
    'for b in of_room(room) { fail(409, "no") }',
    "if any(bookings.values, b => b.room == room) { return }",
    "let used = 0\n for b in of_room(room) { used += b.hours }\n" + f" require used < 8 {NO}",
    'totals.set(room, of_room(room) |> sum_by("hours"))',
    "totals.set(room, bookings[room]?.hours ?? 1)",
    f"let rows = bookings.values\n require count(rows, b => b.owner == req.user) < 3 {NO}\n"
    f" require !any(rows, b => b.room == room) {NO}",
]


@pytest.mark.parametrize("check", MISLED)
def test_a_read_of_the_rows_of_others_needs_a_word(check):
    (error,) = errors_of(PRIVATE % ("", check))
    assert (error.code, error.edits) == ("W129", ())
    assert error.fix.endswith("add `per_user` to the handler")
    for word in ("per_user", "bypass_policies", "role(staff)"):
        assert codes_of(PRIVATE % (f", {word}", check)) == []


@pytest.mark.parametrize(
    "check",
    [
        f"require room <= (limits[req.user]?.most ?? 9) {NO}",
        "totals.set(room, limits[name]?.most ?? 9)",
        f"require !limits.has(req.user) {NO}",
        f"require !any(limits.values, l => l.most < room) {NO}",
    ],
)
def test_per_user_does_not_excuse_rows_of_which_the_caller_sees_none(check):
    assert codes_of(PRIVATE % ("", check)) == ["W129"]
    assert "W129" in codes_of(PRIVATE % (", per_user", check))
    assert codes_of(PRIVATE % (", role(staff)", check)) == []


@pytest.mark.parametrize(
    "check",
    [
        f"require count(bookings.values, b => b.owner == req.user) < 3 {NO}",
        f"require !any(of_room(room), b => b.owner == req.user) {NO}",
        f"require all(bookings.values, b => b.owner != req.user || b.room != room) {NO}",
        f"require count(bookings.values, row => row.owner == req.user) < 3 {NO}",
        f"require name == req.user {NO}\n"
        f" require count(bookings.values, b => b.owner == name) < 3 {NO}",
        f'require contains(req.roles, "staff") {NO}\n require bookings.len < 100 {NO}',
        f"for b in bookings.values {{ if b.owner == req.user {{ require b.room != room {NO} }} }}",
        f"require any(bookings.values, b => b.room == room) {NO}",
        f"require bookings.has(room) {NO}",
        "let b = bookings[room]\n if b == () || b.owner != req.user { totals.set(room, 1) }",
        'totals.set(room, (bookings[room] ?? fail(404, "no")).hours)',
        "let b = if room > 0 { bookings[room] } else { first(of_room(1)) }\n"
        ' totals.set(room, (b ?? fail(404, "no")).hours)',
        "bookings.set(room, bookings[room] ?? { room, owner: req.user, hours: 1 })",
    ],
)
def test_visible_rows_and_rejections_are_accepted(check):
    assert codes_of(PRIVATE % ("", check)) == []


TAKEN = "any(bookings.values, b => b.room == room)"
ELSEWHERE = """
cell type Booking { room: Int, owner: String }
cell Rooms [user] {
    memory { bookings: Map<Int, Booking> [persistent] }
    policy "private" for b in bookings { b.owner == caller.user }
    on store(room: Int, owner: String) { bookings.set(next_id(), { room, owner }) }
    on book(req: Request, room: Int) [POST "/rooms"] { %s }
    %s
}"""
RESERVE = f"(room: Int, owner: String) {{ if !{TAKEN} {{ store(room, owner) }} }}"


@pytest.mark.parametrize(
    ("body", "more"),
    [
        ("later reserve(room, req.user) [caller]", f"on reserve{RESERVE}"),
        (
            "emit asked(room, req.user) [caller]",
            f"on reserve{RESERVE} }} cell Desk {{"
            " on asked(room: Int, owner: String) { Rooms.reserve(room, owner) }",
        ),
        ("later store(bookings.len, req.user) [caller]", ""),
        (
            f"let taken = room => {TAKEN}\n require !taken(room) {NO}\n store(room, req.user)",
            "",
        ),
        (f"match {TAKEN} {{ true -> 0, false -> store(room, req.user) }}", ""),
        (f'if {TAKEN} {{ return response(409, "no") }}\n store(room, req.user)', ""),
        ("1", f"on ws(req: Request, text: String) {{ reserve(1, req.user) }} on reserve{RESERVE}"),
    ],
)
def test_the_check_may_be_anywhere_in_the_call(body, more):
    assert codes_of(ELSEWHERE % (body, more)) == ["W129"]


TENANT = """
cell type Board { org: Int }
cell type Card { org: Int, board: Int, name: String }
cell Boards [user] {
    memory {
        orgs: Map<Int, String>
        boards: Map<Int, Board> [tenant(org)]
        cards: Map<Int, Card> [tenant(org)]
    }
    tenant org in orgs { %s }
    policy "fixed" [write] for owner in orgs { false }
    on store(card: Card) [bypass_policies] { cards.set(next_id(), card) }
    on add(org: Int, board: Int, name: String) [POST "/cards"] { %s }
}"""
STORE = "\n cards.set(next_id(), { org, board, name })"
FIND = 'let b = boards[board] ?? fail(404, "no")\n'
QUOTA = f"require count(cards.values, c => c.org == org) < 9 {NO}"


@pytest.mark.parametrize("role", ["orgs[org] == caller.user", "caller.claims.org == org"])
@pytest.mark.parametrize(
    ("body", "codes"),
    [
        (QUOTA + STORE, []),
        (f"{FIND} require count(cards.values, c => c.org == b.org) < 9 {NO} {STORE}", []),
        (f"{FIND} require count(cards.values, c => c.board == board) < 9 {NO} {STORE}", []),
        (f"require !any(cards.values, c => c.name == name) {NO} {STORE}", ["W129"]),
        (f"{FIND} require cards.len < 9 {NO} {STORE}", ["W129"]),
        (QUOTA + "\n store({ org, board, name })", ["W129"]),
    ],
)
def test_a_member_sees_all_rows_of_one_tenant(role, body, codes):
    assert codes_of(TENANT % (role, body)) == codes


def test_a_sign_up_sees_no_row_that_needs_a_user():
    program = """cell A {
        memory { names: Map<Int, String> }
        policy "users read" [read] for name in names { true }
        policy "anybody joins" [write, public] for name in names { true }
        on join(name: String) [POST "/join", %s] {
            require !contains(names.values, name) else 409 "taken"
            names.set(next_id(), name)
        }
    }"""
    assert codes_of(program % "public") == ["W129"]
    assert codes_of(program % "user") == []


# `check` does not tell one team from another.
OTHER_TEAM = """
cell type Task { team: Int }
cell Tasks [user] {
    memory { leads: Map<Int, String> tasks: Map<Int, Task> }
    policy "leads" for lead in leads { lead == caller.user }
    policy "of the team" for t in tasks { leads[t.team] == caller.user }
    on found(req: Request, team: Int) [POST "/teams"] { leads.set(team, req.user) }
    on add(team: Int, rival: Int) [POST "/tasks"%s] {
        require !any(tasks.values, t => t.team == rival) else 409 "the rival has begun"
        tasks.set(next_id(), { team })
    }
}"""


@pytest.mark.slow
@pytest.mark.parametrize(("word", "code"), [("", 1), (", per_user", 0), (", bypass_policies", 0)])
def test_verify_fails_on_the_calls_that_check_cannot_foresee(tmp_path, word, code):
    assert codes_of(OTHER_TEAM % word) == []
    path = tmp_path / "app.cell"
    path.write_text(OTHER_TEAM % word)
    result = call_soma("verify", path)
    assert result.code == code, result
    assert ("because a row of `tasks` is hidden" in result.out) == bool(code)


BANK = """
cell type Account { owner: String, balance: Int }
cell Bank [user] {
    memory { accounts: Map<String, Account> }
    policy "private" for a in accounts { a.owner == caller.user }
    on credit(to: String) {
        let other = accounts[to]
        if other != () { accounts.set(to, { ...other, balance: other.balance + 1 }) }
    }
    %s
}"""
DEBIT = """let mine = accounts[req.user] ?? fail(404, "no account")
    accounts.set(req.user, { ...mine, balance: mine.balance - 1 })"""


@pytest.mark.parametrize(
    ("route", "codes"),
    [
        ('on hook(to: String) [POST "/hook", public] { credit(to) }', ["W129"]),
        (f'on pay(req: Request, to: String) [POST "/pay"] {{ {DEBIT}  credit(to) }}', ["W129"]),
        ('on hook(to: String) [POST "/hook", public, bypass_policies] { credit(to) }', []),
        ('on top_up(to: String) [POST "/top-up"] { credit(to) }', []),
    ],
)
def test_a_write_is_not_skipped_because_the_row_of_another_user_is_hidden(route, codes):
    assert codes_of(BANK % route) == codes
