"""The lines of the policies, with and without a tenant."""

import pytest

from tests.compiler.access.tables import policy_lines, route_lines, table_of, teams

ALL = "read, insert, update, delete"
PLAIN = """
cell type Post { author: String, team: String, open: Bool, parent: Int? }
cell type User { is_admin: Bool }
cell A {
    memory {
        posts: Map<Int, Post> [persistent]
        users: Map<String, User> [persistent, public]
    }
    policy "p" MARKS for p in posts { CONDITION }
    on sees(id: Int?, user: String) -> Bool {
        id != () && (posts[id]?.author == user || sees(posts[id]?.parent, user))
    }
    on show(id: Int) [GET "/posts/{id}", user] { posts[id] }
    CODE
}"""
OWN = "p.author == caller.user"


def plain(condition, marks="", code=""):
    return PLAIN.replace("CONDITION", condition).replace("MARKS", marks).replace("CODE", code)


@pytest.mark.parametrize(
    ("condition", "marks", "who"),
    [
        ("false", "", ""),
        ("true", "", "user"),
        ("true", "[public]", "anonymous"),
        (OWN, "", "user (own author)"),
        (f"{OWN} || p.open", "[public]", "anonymous (if open), user (own author)"),
        (f'{OWN} || contains(caller.roles, "staff")', "", "user (own author), user (role staff)"),
        ("p.team == caller.claims.team", "", "user (claim team)"),
        ("users.has(caller.user)", "", "user (through users)"),
        ("sees(p.parent, caller.user)", "", "user (undecided)"),
    ],
)
def test_without_a_tenant(condition, marks, who):
    assert policy_lines(plain(condition, marks), "posts") == [f"{ALL} posts: {who}"]


def test_a_slot_without_a_policy_is_open():
    assert policy_lines(plain(OWN), "users") == [f"{ALL} users: anonymous (no policy)"]


@pytest.mark.parametrize(
    ("test", "lines"),
    [
        ("posts[id]?.author == req.user", []),
        ("true", ["delete posts: user"]),
        (
            "users[req.user]?.is_admin == true",
            ["delete posts: user (through users; if users.is_admin)"],
        ),
    ],
)
def test_a_bypass_without_a_tenant(test, lines):
    code = f"""on drop_it(req: Request, id: Int) [DELETE "/p", user, bypass_policies] {{
        require {test} else 403 "no"\n posts.delete(id) }}"""
    assert route_lines(plain(OWN, code=code)) == lines


def test_each_role_has_its_entry():
    policies = """
    policy "own" [delete] for d in docs { d.author == caller.user || is_admin(d.org, caller.user) }
    policy "publish" [update] for old -> new in docs {
        old.open == new.open || is_admin(old.org, caller.user) }"""
    assert policy_lines(teams(policies), "docs") == [
        "read, insert docs: Admin, Member",
        "update docs: Admin, Member (depending on open)",
        "delete docs: Admin, Member (own author)",
    ]


def test_a_child_has_the_tenant_of_its_parent():
    code = """memory { likes: Map<Int, Int> [persistent, references(_value -> docs)] }
    policy "likes" for doc in likes {
        is_admin(docs[doc]?.org ?? 0, caller.user) && docs.has(doc) }"""
    assert policy_lines(teams(code), "likes")[0].endswith(" likes: Admin")


def test_a_membership_that_a_query_finds():
    source = teams("""memory { seats: Map<Int, Seat> [persistent, public, unique(org, user)] }
    on role_of(org: Int, user: String) -> Role? {
        (seats.values |> find(s => s.org == org && s.user == user))?.role }
    policy "admins" [write] for d in docs { role_of(d.org, caller.user) == Admin }""")
    source = source.replace("members[(org, caller.user)]", "role_of(org, caller.user)")
    assert policy_lines(
        "cell type Seat { org: Int, user: String, role: Role }" + source, "docs"
    ) == [
        "read docs: Admin, Member",
        "insert, update, delete docs: Admin",
    ]


BY_CLAIM = """
cell type Doc { org: String }
cell A {
    memory { orgs: Map<String, Int> [persistent]  docs: Map<Int, Doc> [persistent, tenant(org)] }
    tenant org in orgs { ROLE }
    policy "orgs" [write] for o in orgs { false }
    policy "docs" [write] for d in docs { WRITERS }
}"""
ROLE = "if caller.claims.org == org { caller.claims.role }"


def by_claim(role, writers):
    return BY_CLAIM.replace("ROLE", role).replace("WRITERS", writers)


@pytest.mark.parametrize(
    ("role", "writers", "readers", "who"),
    [
        (ROLE, 'caller.claims.role == "admin"', "any role", "admin"),
        (ROLE, 'caller.claims.role != "guest"', "any role", "any role (not guest)"),
        (ROLE, 'caller.claims.role == "user"', "any role", "role user"),
        ("caller.claims.org == org", 'contains(caller.roles, "a")', "member", "member (role a)"),
    ],
)
def test_a_tenant_in_a_claim(role, writers, readers, who):
    assert policy_lines(by_claim(role, writers), "docs") == [
        f"read docs: {readers}",
        f"insert, update, delete docs: {who}",
    ]


@pytest.mark.parametrize(
    ("test", "condition"),
    [
        ("!users.has(caller.user)", "unless in users"),
        ("!users.has(p.author)", "without users"),
        ('!contains(caller.roles, "guest")', "unless role guest"),
        ("p.author != caller.user", "unless own author"),
        ('caller.claims.plan == "pro"', "claim plan is pro"),
        ("(p.parent ?? 0) > now_ms()", "depending on parent"),
    ],
)
def test_each_test_of_a_policy_is_a_condition_of_its_own(test, condition):
    (grant,) = table_of(plain(f"p.open && {test}")).grants("", "posts", "read")
    assert set(grant.conditions) == {"if open", condition}


@pytest.mark.parametrize(
    ("source", "old", "new"),
    [
        (teams(), "caller.user)] }", "caller.user)] ?? Member }"),
        (teams(), "members[(org, caller.user)]", "members[(org + 1, caller.user)]"),
        (by_claim(ROLE, "true"), "org == org", "org != org"),
        (by_claim("caller.claims.org == org && orgs[org] == 1", "true"), "&& orgs[org] == 1", ""),
        (
            "cell type Role { variants { Admin } } cell type Claims { org: String, role: Role }"
            + by_claim(ROLE, "true"),
            "Admin",
            "Admin, Viewer",
        ),
    ],
    ids=["default role", "another tenant", "negated claim", "dropped test", "new role in a claim"],
)
def test_a_wider_declaration_is_wider_access(source, old, new):
    gains = table_of(source.replace(old, new)).beyond(table_of(source))
    assert any(entry.operation.startswith("act as ") for entry in gains)


@pytest.mark.parametrize(
    ("narrow", "wide"),
    [
        (plain(OWN), plain(f"{OWN} || p.team == caller.user")),
        (plain(f"{OWN} && p.open"), plain(OWN)),
        (plain('contains(["a", "b"], p.team)'), plain('contains(["a", "b", "c"], p.team)')),
        (plain('p.team == "a"'), plain('p.team != "b"')),
        (plain("true"), plain("true", "[public]")),
        (plain("users[caller.user]?.is_admin == true"), plain("users.has(caller.user)")),
        (by_claim(ROLE, 'caller.claims.role != "guest"'), by_claim(ROLE, "true")),
        (by_claim(ROLE, 'caller.claims.role == "admin"'), by_claim(ROLE, "true")),
    ],
    ids=["owner", "field", "set", "value", "anonymous", "lookup", "excluded role", "named role"],
)
def test_a_wider_policy_is_beyond_a_narrower_one(narrow, wide):
    narrow, wide = table_of(narrow), table_of(wide)
    assert wide.beyond(narrow)
    assert not narrow.beyond(wide)
