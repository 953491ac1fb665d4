"""A client must not choose its own rights, nor keep those that were withdrawn."""

from pathlib import Path

import pytest

from somac.manifest import parse_manifest
from tests.compiler.access.check_errors import codes_of, errors_of
from tests.compiler.check.flow_ways import DISTANT_WAYS, HELPERS, WAYS

# --- Roles that are fixed at the login ------------------------------------------------------------

OFFICE = """
cell type Account { hash: String, name: String, role: String, is_admin: Bool }
cell type Pair { a: String, b: String }
cell type Box { variants { Boxed(String) } }
cell Office {
    memory {
        accounts: Map<String, Account>
        admins: Map<String, Bool>
        links: Map<String, String>
        hits: Map<String, Int>
        kept: Map<Int, Pair>
    }
    on _roles(name: String) -> List<String> {
        if admins.has(name) { return ["admin"] }
        []
    }
    on dismiss(name: String) [DELETE "/admins/{name}", role(admin)] { admins.delete(name) DISMISS }
    on login(name: String, other: String, n: Int) [POST "/login", publicMARKS] { BODY }
    MORE
}"""
FIND = 'let account = accounts[name] ?? fail(401, "no")\n'
FIND += 'require check_password(other, account.hash) else 401 "no"\n'
FIXED = [
    'sign_in(name, if admins.has(name) { ["admin"] } else { [] })',
    "sign_in(name, _roles(name))",
    "issue_token(name, _roles(name))",
    FIND + "sign_in(name, [account.role])",
    FIND + 'sign_in(name, match account.is_admin { true -> ["admin"], false -> [] })',
    'let roles = []\n if admins.has(name) { roles = push(roles, "admin") }\n sign_in(name, roles)',
    'if admins.has(name) { sign_in(name, ["admin"]) } else { sign_in(name) }',
    'require admins.has(name) else 403 "no"\n sign_in(name, ["admin"])',
    'sign_in(name, admins.keys |> filter(key => key == name) |> map(key => "admin"))',
]
JWT = parse_manifest('[package]\nname = "a"\n[auth.jwt]\nsecret = "env:S"', Path("soma.toml"), "a")[
    0
]
CURRENT = "on roles_of(caller: Caller) -> List<String> [session_roles] { %s }"


def office(body, marks="", more="", dismiss=""):
    text = OFFICE.replace("BODY", body).replace("MARKS", marks)
    return text.replace("MORE", more).replace("DISMISS", dismiss)


@pytest.mark.parametrize("body", FIXED)
def test_roles_from_a_slot_must_be_read_again(body):
    (error,) = errors_of(office(body), JWT)
    assert (error.code, error.edits) == ("E612", ())
    assert error.fix.index("session_roles") < error.fix.index("fixed_roles")
    assert codes_of(office(body, ", fixed_roles"), JWT) == []
    is_known = "admins.has(caller.user) && accounts.has(caller.user)"
    confirmed = CURRENT % f"if {is_known} {{ caller.roles }} else {{ [] }}"
    assert codes_of(office(body, more=confirmed), JWT) == []
    assert codes_of(office(body, more=CURRENT % "caller.roles"), JWT) == ["E612"]


@pytest.mark.parametrize(
    "body",
    [
        FIND + 'sign_in(name, ["customer"])',
        FIND + "sign_in(name, [], { name: account.name })",
        FIND + 'sign_in(account.name, if account.name == "boss" { ["admin"] } else { [] })',
        FIND + 'sign_in(name, [{ ...account, role: "guest" }.role])',
        'let user = links[name] ?? fail(401, "no")\n links.delete(name)\n sign_in(user, ["admin"])',
    ],
)
def test_roles_that_no_slot_decides_are_accepted(body):
    assert codes_of(office(body)) == []


@pytest.mark.parametrize("body", [FIXED[0], FIXED[7]])
def test_a_withdrawal_may_end_the_sessions(body):
    assert codes_of(office(body, dismiss="sign_out(name)")) == []


def test_replacing_a_whole_account_withdraws_its_role():
    body = FIND + "sign_in(name, [account.role])"
    more = """on close(name: String) [DELETE "/a", role(admin)] {
        accounts.delete(name)  sign_out(name)
    }
    on put(name: String) [PUT "/a", role(admin)] {
        %s
        accounts.set(name, { hash: "", name, role: "guest", is_admin: false })
    }"""
    assert codes_of(office(body, more=more % "")) == ["E612"]
    assert codes_of(office(body, more=more % 'require !accounts.has(name) else 409 "no"')) == []


def test_current_roles_that_keep_those_of_the_login_must_read_their_slot():
    added = CURRENT % 'if links.has(caller.user) { [...caller.roles, "pro"] } else { caller.roles }'
    assert codes_of(office(FIXED[0], more=added)) == ["E612"]


def test_a_sign_out_for_another_field_withdraws_nothing():
    change = """on change_%s(name: String, value: String) [PUT "/%s", role(admin)] {
        accounts.set(name, { ...accounts[name] ?? fail(404, "no"), %s: value })  %s
    }"""
    reset = change % ("name", "name", "name", "sign_out(name)")
    for ending, codes in (("", ["E612"]), ("sign_out(name)", [])):
        more = reset + change % ("role", "role", "role", ending)
        assert codes_of(office(FIXED[3], more=more)) == codes


def provider(settings="", section="login.corp", issuer="https://login.example"):
    client = 'audience = "a"' if section == "oidc" else 'client_id = "a"'
    text = f'[auth.{section}]\nissuer = "{issuer}"\n{client}\n{settings}'
    manifest, problems = parse_manifest(text, Path("soma.toml"), "a")
    assert not problems
    return manifest


@pytest.mark.parametrize(
    ("result", "codes"),
    [
        ("{ ...caller, roles: granted[caller.user] ?? [] }", ["E612"]),
        ('if granted.has(caller.user) { { ...caller, roles: ["a"] } } else { caller }', ["E612"]),
        ('if granted.has(caller.user) { { ...caller, roles: ["a"] } } else { () }', []),
        ("{ ...caller, claims: { teams: granted[caller.user] } }", []),
    ],
)
def test_a_login_handler_fixes_roles_too(result, codes):
    program = f"""cell A {{
        memory {{ granted: Map<String, List<String>> }}
        on admit(caller: Caller) -> Caller? [login] {{ {result} }}
    }}"""
    assert codes_of(program, provider()) == codes


def with_way(statements, use):
    return statements.replace("USE", use).replace("@", "").replace("; ", "\n")


@pytest.mark.parametrize("way", WAYS | DISTANT_WAYS)
@pytest.mark.parametrize("is_stored", [True, False])
def test_no_spelling_changes_whether_roles_are_fixed(way, is_stored):
    value = 'accounts[name]?.role ?? ""' if is_stored else '"guest"'
    statements = f'let other = accounts[name]?.name ?? ""; let x = {value}; '
    statements += (WAYS | DISTANT_WAYS)[way].replace("on _use@()", 'on use() [POST "/use", public]')
    text = office(with_way(statements, 'print(len(issue_token("ann", [y])))'), more=HELPERS)
    is_fixed = is_stored or way == "slot"
    assert ("E612" in codes_of(text.replace("other: String, n", "n"), JWT)) == is_fixed


# --- Providers that admit everybody ---------------------------------------------------------------

ME = 'cell A { memory { staff: Map<String, Bool> } on me() [GET "/me", %s] { 1 } %s }'
ADMIT = "on admit(caller: Caller) -> Caller [login] { %s }"
GOOGLE = "https://accounts.google.com"


@pytest.mark.parametrize(
    ("manifest", "rule", "handler", "is_open"),
    [
        (provider(), "user", "", True),
        (provider("allow_everyone = false"), "user", "", True),
        (provider("require_claims = { email_verified = true }"), "user", "", True),
        (provider(), "user", ADMIT % "caller", True),
        (provider(section="oidc", issuer=GOOGLE), "user", "", True),
        (provider("allow_everyone = true"), "user", "", False),
        (provider('require_claims = { hd = "example.org" }'), "user", "", False),
        (provider('tenants = ["ours"]'), "user", "", False),
        (provider(), "user", ADMIT % 'require staff.has(caller.user) else 403 "no" caller', False),
        (provider(), "role(staff)", "", False),
        (provider(section="oidc"), "user", "", False),
        (provider("allow_everyone = true", "oidc", GOOGLE), "user", "", False),
    ],
)
def test_a_program_says_who_may_log_in(manifest, rule, handler, is_open):
    errors = errors_of(ME % (rule, handler), manifest)
    assert [error.code for error in errors] == (["E615"] if is_open else [])
    assert all(error.span.text.startswith("[auth.") and not error.edits for error in errors)


# --- Fields that grant rights ---------------------------------------------------------------------

DOCS = """
cell type Profile { name: String, role: String, is_admin: Bool = false, team: Int = 0 }
cell type Named { name: String }
cell type Doc { owner: String, team: Int }
cell type Pair { a: String, b: String }
cell type Box { variants { Boxed(String) } }
cell Docs [user] {
    memory {
        profiles: Map<String, Profile>
        docs: Map<Int, Doc>
        members: Map<(Int, String), String> [public]
        hits: Map<String, Int> [public]
        kept: Map<Int, Pair> [public]
    }
    policy "own profile" for (user, p) in profiles { user == caller.user }
    policy "documents" for d in docs { POLICY }
    on _old(user: String) -> Profile { profiles[user] ?? fail(404, "no") }
    on _store(user: String, profile: Profile) { profiles.set(user, profile) }
    on save(req: Request, PARAMS) [PUT "/me"MARKS] { BODY }
    MORE
}"""
IS_ADMIN = "d.owner == caller.user || profiles[caller.user]?.is_admin == true"
IN_TEAM = "profiles[caller.user]?.team == d.team"
WHOLE = "profile: Profile", "profiles.set(req.user, profile)"
UPDATE = "profiles.set(req.user, { ..._old(req.user), %s })"


def docs(params, body, marks="", policy=IS_ADMIN, more=""):
    text = DOCS.replace("PARAMS", params).replace("BODY", body).replace("MARKS", marks)
    return text.replace("POLICY", policy).replace("MORE", more)


@pytest.mark.parametrize(
    "route",
    [
        WHOLE,
        ("profile: Profile", 'profiles.set(req.user, { ...profile, name: "x" })'),
        ("change: Patch<Profile>", UPDATE % "...change"),
        ("flag: Bool", UPDATE % "is_admin: flag"),
        ("flag: Bool?", UPDATE % "is_admin: flag ?? _old(req.user).is_admin"),
        ("kind: String", UPDATE % 'is_admin: kind == "admin"'),
        ("profile: Profile", f'require len(profile.name) > 1 else 422 "no"\n {WHOLE[1]}'),
        ("profile: Profile", f'require !profiles.has(req.user) else 409 "no"\n {WHOLE[1]}'),
        ("profile: Profile", "_store(req.user, profile)"),
        ("profile: Profile", "later _store(req.user, profile) [caller]"),
    ],
    ids=str,
)
def test_a_client_must_not_choose_a_field_that_grants_access(route):
    (error,) = errors_of(docs(*route))
    assert (error.code, error.edits) == ("E613", ())
    assert "`is_admin` in 'profiles'" in error.message
    assert codes_of(docs(*route, ", any_caller")) == []
    assert codes_of(docs(*route, ", role(admin)")) == []
    assert codes_of(docs(*route, ", role(customer)")) == ["E613"]


@pytest.mark.parametrize(
    "route",
    [
        ("name: String", UPDATE % "name"),
        ("change: Patch<Named>", UPDATE % "...change"),
        (
            "named: Named",
            'profiles.set(req.user, { ...named, role: "", is_admin: false, team: 0 })',
        ),
        ("profile: Profile", "_store(req.user, { ...profile, is_admin: false })"),
        ("profile: Profile", "_store(req.user, { ...profile, is_admin: _old(req.user).is_admin })"),
        ("profile: Profile", f'require !profile.is_admin else 403 "no"\n {WHOLE[1]}'),
        ("profile: Profile", f'require _old(req.user).is_admin else 403 "no"\n {WHOLE[1]}'),
        (
            "profile: Profile",
            f'if profile.is_admin && !contains(req.roles, "hr") {{ fail(403, "no") }}\n {WHOLE[1]}',
        ),
    ],
    ids=str,
)
def test_other_fields_and_guarded_writes_are_accepted(route):
    assert codes_of(docs(*route)) == []


@pytest.mark.parametrize(
    "more",
    [
        'policy "p" [write] for old -> new in profiles { new?.is_admin == old?.is_admin }',
        'policy "p" [write] for p in profiles { contains(caller.roles, "admin") }',
        'rule "r" [enforced] for old -> new in profiles { new?.is_admin == old?.is_admin }',
    ],
)
def test_a_write_policy_or_a_rule_may_protect_the_field(more):
    assert codes_of(docs(*WHOLE, more=more)) == []


@pytest.mark.parametrize(
    ("test", "codes"),
    [
        ('profile.role != ""', ["E613"]),
        ('contains(["red", "admin"], profile.role)', ["E613"]),
        ('contains(["red", "blue"], profile.role)', []),
        ('profile.role != "admin"', []),
    ],
)
def test_a_test_of_the_input_must_exclude_the_privilege(test, codes):
    route = WHOLE[0], f'require {test} else 403 "no"\n{WHOLE[1]}'
    assert codes_of(docs(*route, policy='profiles[caller.user]?.role == "admin"')) == codes


def test_a_policy_about_insertions_does_not_protect_an_update():
    more = 'policy "p" [insert] for p in profiles { !p.is_admin }'
    assert codes_of(docs(*WHOLE, more=more)) == ["E613"]
    insertion = f'require !profiles.has(req.user) else 409 "no"\n {WHOLE[1]}'
    assert codes_of(docs(WHOLE[0], insertion, more=more)) == []


ROLE_IN_TEAM = 'members[(d.team, caller.user)] == "admin"'
JOIN = "members.set((team, req.user), role)"
MEMBERSHIP = 'require members.has((team, req.user)) else 403 "no"\n'


@pytest.mark.parametrize(
    ("policy", "body", "codes"),
    [
        (IN_TEAM, UPDATE % "team", ["E613"]),
        (IN_TEAM, MEMBERSHIP + UPDATE % "team", []),
        (f"{IN_TEAM} && members.has((d.team, caller.user))", UPDATE % "team", []),
        (ROLE_IN_TEAM, JOIN, ["E613"]),
        (ROLE_IN_TEAM, MEMBERSHIP + JOIN, ["E613"]),
        (ROLE_IN_TEAM, f'require members[(team, req.user)] == "admin" else 403 "no"\n {JOIN}', []),
        (ROLE_IN_TEAM, "members.set((next_id(), req.user), role)", []),
        ("members[(d.team, caller.user)] != ()", JOIN, []),
    ],
)
def test_teams_and_roles_grant_access_too(policy, body, codes):
    assert codes_of(docs("team: Int, role: String", body, policy=policy)) == codes


def test_the_roles_of_a_session_are_rights_too():
    current = CURRENT % '[profiles[caller.user]?.role ?? ""]'
    (error,) = errors_of(docs(*WHOLE, policy="d.owner == caller.user", more=current))
    assert "`role` in 'profiles', by which 'roles_of' grants access" in error.message


@pytest.mark.parametrize("way", WAYS | DISTANT_WAYS)
@pytest.mark.parametrize("value", ["given", '"guest"'])
def test_no_spelling_changes_whether_a_client_chooses_a_right(way, value):
    statements = (WAYS | DISTANT_WAYS)[way].replace("on _use@()", 'on use() [POST "/use"]')
    body = with_way(f"let x = {value}; {statements}", 'profiles.set("a", { name: "", role: y })')
    policy = 'profiles[caller.user]?.role == "admin"'
    text = docs("given: String, other: String, n: Int", body, policy=policy, more=HELPERS)
    assert ("E613" in codes_of(text)) == (value == "given")
