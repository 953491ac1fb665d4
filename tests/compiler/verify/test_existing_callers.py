"""A counterexample has only callers that the program's logins can produce."""

import pytest

from somac.verify.search import SearchBudget, explore
from tests.compiler.verify.verify_programs import manifest_of
from tests.support.policy_verdicts import policy_verdicts
from tests.support.programs import load_program

pytestmark = pytest.mark.slow

PROGRAM = """cell Office {
    memory {
        managers: Map<String, Bool>
        approvals: Map<String, Bool>
    }
    on appoint(name: String) [POST "/managers", role("soma:operator")] { managers.set(name, true) }
    %s
}"""
APPROVE = """on approve(req: Request) [POST "/approvals", role("manager")] {
    approvals.set(req.user, true)
}"""
ONLY_MANAGERS = 'rule "r" [scan] for (user, yes) in approvals { managers.has(user) }'
NO_APPROVALS = 'rule "r" approvals.len == 0'
SESSION_ROLES = """on roles_of(caller: Caller) -> List<String> [session_roles] {
    if managers.has(caller.user) { ["manager"] } else { [] }
}"""
KEYS = '[auth]\nkeys = "env:KEYS"'


def login(statement):
    return f'on login(name: String) [POST "/login", public] {{ {statement} }}'


PLAIN_LOGIN = login("sign_in(name)")


def finding(*parts, types="", toml=""):
    program = load_program(types + PROGRAM % "\n".join(parts))
    findings = explore(program, manifest_of(toml), SearchBudget(0.1, 0)).findings
    return next(finding for finding in findings if finding.prop == "r")


def test_a_session_has_only_the_roles_that_its_handler_gives():
    assert finding(ONLY_MANAGERS, APPROVE, PLAIN_LOGIN, SESSION_ROLES).status == "pass"


def test_a_user_gets_a_role_once_the_data_gives_it():
    result = finding(NO_APPROVALS, APPROVE, PLAIN_LOGIN, SESSION_ROLES)
    assert result.status == "fail"
    assert [(step.handler, step.roles) for step in result.trace] == [
        ("appoint", ()),
        ("approve", ("manager",)),
    ]


def test_a_setting_can_give_any_user_a_role():
    roles_of = SESSION_ROLES.replace("managers.has(", "contains(BOSSES, ")
    setting = "setting BOSSES: List<String> = []\n"
    assert finding(NO_APPROVALS, APPROVE, PLAIN_LOGIN, roles_of, types=setting).status == "fail"
    either = roles_of.replace("if ", "if managers.has(caller.user) && ")
    assert finding(ONLY_MANAGERS, APPROVE, PLAIN_LOGIN, either, types=setting).status != "fail"


def test_a_role_that_follows_from_a_name_goes_to_the_user_of_a_test():
    roles_of = SESSION_ROLES.replace("managers.has(caller.user)", "ends_with(caller.user, DOMAIN)")
    outside = """const DOMAIN = "@corp.example"
        test "logs in" { as_user("ann@corp.example")  login("ann@corp.example") }
    """
    result = finding(NO_APPROVALS, APPROVE, PLAIN_LOGIN, roles_of, types=outside)
    assert (result.status, result.trace[-1].user) == ("fail", "ann@corp.example")


def test_a_role_that_a_test_states_does_not_replace_the_row_that_gives_it():
    unlisted = APPROVE.replace("true)", "managers.has(req.user))")
    test = 'test "logs in" { as_user("ann", ["manager"])  login("ann") }\n'
    rule = 'rule "r" for is_listed in approvals { is_listed }'
    assert finding(rule, unlisted, PLAIN_LOGIN, SESSION_ROLES, types=test).status == "pass"


EITHER = 'if name == "a" { ["manager"] } else { ["clerk"] }'


@pytest.mark.parametrize(
    ("identifying", "status"),
    [
        (login(f"sign_in(name, {EITHER})"), "pass"),
        (
            f"on who(name: String [bearer]) [authenticate] {{ {{ user: name, roles: {EITHER} }} }}",
            "pass",
        ),
        (login('sign_in(name, ["manager", "clerk"])'), "fail"),
        (login("sign_in(name, [name])"), "warning"),
    ],
)
def test_a_caller_has_no_roles_that_exclude_each_other(identifying, status):
    clerks = APPROVE.replace("approvals.set(req.user, true)", "BODY").replace(
        "BODY", 'if contains(req.roles, "clerk") { approvals.set(req.user, true) }'
    )
    assert finding(NO_APPROVALS, clerks, identifying).status == status


def test_a_session_has_all_the_roles_that_its_handler_gives():
    note = """on note(req: Request) [POST "/notes", user] {
        if managers.has(req.user) && !contains(req.roles, "manager") { approvals.set("x", true) }
    }"""
    assert finding(NO_APPROVALS, note, PLAIN_LOGIN, SESSION_ROLES).status == "pass"


def test_a_role_needs_a_holder_although_the_handler_takes_no_request():
    rule = 'rule "r" approvals.len == 0 || managers.len > 0'
    approve = 'on approve() [POST "/approvals", role("manager")] { approvals.set("x", true) }'
    assert finding(rule, approve, PLAIN_LOGIN, SESSION_ROLES).status == "pass"


def test_a_user_whom_the_handler_rejects_is_anonymous():
    roles = """on roles_of(caller: Caller) -> List<String> [session_roles] {
        require managers.has(caller.user) else 401 "no such user"
        return []
    }"""
    approve = APPROVE.replace('role("manager")', "user")
    assert finding(ONLY_MANAGERS, approve, PLAIN_LOGIN, roles).status == "pass"


@pytest.mark.parametrize(
    ("statement", "status"),
    [
        ("sign_in(name)", "pass"),
        ('sign_in(name, ["clerk"])', "pass"),
        ('sign_in(name, ["clerk", "manager"])', "fail"),
        ('issue_token(name, "manager")', "fail"),
        ("sign_in(name, [name])", "fail"),
    ],
)
def test_a_role_needs_a_login_that_gives_it(statement, status):
    assert finding(NO_APPROVALS, APPROVE, login(statement)).status == status


def test_a_role_for_one_user_is_no_role_for_the_others():
    root = login('if name == "root" { sign_in("root", ["manager"]) } else { sign_in(name) }')
    only_root = 'rule "r" for (user, yes) in approvals { user == "root" }'
    assert finding(only_root, APPROVE, root).status == "pass"
    assert [step.user for step in finding(NO_APPROVALS, APPROVE, root).trace] == ["root"]


@pytest.mark.parametrize(
    ("caller", "status"), [("{ user: token }", "pass"), ("{ user: token, roles: [token] }", "fail")]
)
def test_a_token_has_roles_only_if_its_handler_can_give_any(caller, status):
    identify = f"on identify(token: String) -> Caller? [authenticate] {{ return {caller} }}"
    assert finding(NO_APPROVALS, APPROVE, identify).status == status


def test_an_api_key_can_have_any_role():
    assert finding(ONLY_MANAGERS, APPROVE, PLAIN_LOGIN, SESSION_ROLES, toml=KEYS).status == "fail"


def test_a_program_without_a_login_can_get_any_caller():
    assert finding(ONLY_MANAGERS, APPROVE).status == "fail"


@pytest.mark.parametrize(
    ("statement", "status"),
    [("sign_in(name)", "pass"), ("sign_in(name, [], { plan: name })", "fail")],
)
def test_claims_need_a_login_that_states_some(statement, status):
    approve = """on approve(req: Request) [POST "/approvals", user] {
        if req.claims.plan != "" { approvals.set(req.user, true) }
    }"""
    types = 'cell type Claims { plan: String = "" }\n'
    assert finding(NO_APPROVALS, approve, login(statement), types=types).status == status


def test_roles_that_a_login_takes_from_the_data_of_the_rule_give_only_a_warning():
    by_data = login('sign_in(name, if managers.has(name) { ["manager"] } else { [] })')
    result = finding(ONLY_MANAGERS, APPROVE, by_data)
    assert result.status == "warning"
    assert result.sentence.endswith("if a login can give user a these roles and claims")


@pytest.mark.parametrize(("roles", "verdict"), [("[]", "enforced"), ('["staff"]', "violated")])
def test_a_fault_of_a_policy_needs_callers_that_can_exist(roles, verdict):
    code = """policy "staff" for row in approvals { contains(caller.roles, "staff") }
        on ban(name: String) [POST "/bans", role("staff")] { approvals.set(name, true) }
        on post(req: Request) [POST "/posts", user] {
            require !approvals.has(req.user) else 403 "banned"
            managers.set("posts", true)
        }"""
    either = f'if name == "a" {{ sign_in(name, {roles}) }} else {{ sign_in(name) }}'
    program = load_program(PROGRAM % "\n".join((code, login(either))))
    [(result, _)] = policy_verdicts(program, manifest_of(""), SearchBudget(0.1)).results
    assert result.verdict == verdict


NOTES = """cell type Note { owner: String, text: String }
cell Notes {
    memory { notes: Map<Int, Note> }
    policy "private" for note in notes { note.owner == caller.user }
    on add(req: Request, text: String) [POST "/notes", user] {
        notes.set(next_id(), { owner: req.user, text })
    }
    on peek(req: Request, id: Int) [GET "/notes/{id}", %s, bypass_policies] {
        %s
        notes[id]?.text
    }
    %s
}"""
MEMBER_LOGINS = [
    login('sign_in(name, ["member"])'),
    PLAIN_LOGIN + ' on roles_of(caller: Caller) -> List<String> [session_roles] { ["member"] }',
]


@pytest.mark.parametrize("logins", MEMBER_LOGINS, ids=["sign_in", "session_roles"])
@pytest.mark.parametrize(
    ("access", "guard", "verdict"),
    [
        ("user", "", "violated"),
        ('role("member")', "", "enforced"),
        ("user", 'require contains(req.roles, "member") else 403 "no"', "enforced"),
    ],
)
def test_a_role_of_all_users_excuses_a_leak_only_if_it_is_needed(logins, access, guard, verdict):
    program = load_program(NOTES % (access, guard, logins))
    [(result, _)] = policy_verdicts(program, manifest_of(""), SearchBudget(0.1)).results
    assert result.verdict == verdict


def test_each_bypass_is_tried_on_the_rows_of_tests_whatever_the_budget():
    test = '\ntest "adds" { as_user("ann")  add("private words") }'
    program = load_program(NOTES % ("user", "", PLAIN_LOGIN) + test)
    [(result, _)] = policy_verdicts(program, manifest_of(""), SearchBudget(0)).results
    assert result.verdict == "violated"
