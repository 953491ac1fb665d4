"""Access that no policy of a slot decides: machines, workflows, events, jobs and authentication."""

from dataclasses import replace

import pytest

from somac.manifest import LoginSection, Manifest, OidcSection
from somac.verify.access_table.comparison import changes_since
from somac.verify.access_table.recording import table_of
from somac.verify.access_table.table_file import file_text
from tests.compiler.access.versions import changes_between, checked, kinds_between, sides_of
from tests.support.programs import load_program

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Doc { owner: String, text: String, price: Int }
TYPES
cell A [user] {
    memory {
        docs: Map<String, Doc> [persistent]
        flags: Map<String, Bool> [persistent]
    }
    policy "docs" for d in docs { d.owner == caller.user }
    policy "flags" for f in flags { true }
    CODE
}
"""
ADMIN = 'require contains(roles, "admin") else 403 "No."\n'
APPROVE = 'on approve(id: String) [POST "/a"] { transition(id, "approved") }'
BEGIN = 'on begin(req: Request, id: String) [POST "/b"] { flow(id, req.roles) }'
FLOW = "workflow flow(id: String, roles: List<String>)"
WAITING = f"{BEGIN}  {FLOW} [public, bypass_policies] {{ step waiting: WAIT\n docs.delete(id) }}"

EDITS = {
    "a machine becomes public": (
        f"state doc [«rows(docs)»«public»] {{ initial: open  open -> approved }} {APPROVE}"
    ),
    "another initial state": f"""{APPROVE}
        state doc [rows(docs)] {{ initial: «open»«approved»  open -> approved -> open }}""",
    "a transition loses its guard": f"""{APPROVE}
        state doc [rows(docs)] {{
            initial: open
            open -> approved «{{ guard {{ flags.has(_id) }} }}»«»
        }}""",
    "a way around a guard": f"""{APPROVE}
        state doc [rows(docs)] {{
            initial: open
            open -> approved {{ guard {{ flags.has(_id) }} }}
            open -> held «»«-> approved»
        }}""",
    "a workflow becomes public": f"{BEGIN} {FLOW} [«rows(docs)»«public»] {{ step a: sleep 1d }}",
    "a wait is negated": WAITING.replace("WAIT", "until «»«!»flags.has(id)"),
    "a wait gets a timeout": WAITING.replace("WAIT", "until flags.has(id) «»«[timeout 3d]»"),
    "a wait is removed": WAITING.replace("WAIT", "«until flags.has(id)»«sleep 1s»"),
    "a run goes on after a failed check": f"""{BEGIN}
        on check(roles: List<String>) {{ {ADMIN} }}
        {FLOW} [public] {{ step a: check(roles) «»«else {{ print("no") }}»\n flags.delete(id) }}""",
    "a guard moves behind a step": f"""{BEGIN}
        {FLOW} [public] {{ «{ADMIN}»«» flags.delete(id)\n step a: sleep 1s\n «»«{ADMIN}» }}""",
    "a guard moves behind an `each`": f"""on clear(req: Request) [POST "/c"] {{
        let roles = req.roles
        «{ADMIN}»«» each 100 id in flags.keys {{ flags.delete(id) }}\n «»«{ADMIN}» }}""",
    "anybody cancels a run": f"""{BEGIN} {FLOW} [rows(docs)] {{ step a: sleep 1d }}
        on stop(id: String) [DELETE "/b"«»«, bypass_policies»] {{ cancel flow(id) }}""",
    "anybody cancels a job": """on work(id: String) { id }
        on begin(id: String) [POST "/b"] { later work(id) [in 1d, unique id, caller] }
        on stop(id: String) [DELETE "/b"«»«, bypass_policies»] { cancel work(id) }""",
    "an event becomes public": (
        'on say(id: String) [POST "/s"] { publish("said", 1) [«row docs[id]»«public»] }'
    ),
    "a second event becomes public": """on say() [POST "/s"] {
        publish("said", 1) [public]
        publish("meant", 2) [«caller»«public»] }""",
    "a job becomes public": """on work(n: Int) { n }
        on begin(n: Int) [POST "/b"] { later work(n) [unique "w", «caller»«public»] }""",
    "a stream gets all events": 'on box(req: Request) [GET "/e"] { sse(«"box:{req.user}"»«») }',
    "a stream loses its guard": """on live(id: String) [GET "/e"] {
        «require docs.has(id) else 404 "No."»«»
        sse("doc:{id}") }""",
    "a socket gets more events": "on ws(message: String) [events(tick«»«, paid»)] { () }",
    "a streamed row gains a field": """
        on rows() -> Response<List<Brief>> [GET "/r", bypass_policies, scan] {
            stream_jsonl(docs.values)
        } ;; cell type Brief { text: String«»«, price: Int» }""",
    "an event is for others": (
        'on say(id: String) [POST "/s"] { publish("said", 1) [«caller»«row docs[id]»] }'
    ),
    "a role has a space": """;; cell Login { on who(token: String) -> Caller? [authenticate] {
        { user: token, roles: ["site «reader»«admin»"] } } }""",
    "a claim becomes optional": ";; cell type Claims { staff: String«»«?» }",
}


def versions(edit):
    code, _, types = edit.partition(";;")
    return sides_of(PROGRAM.replace("CODE", code).replace("TYPES", types))


@pytest.mark.parametrize("name", EDITS)
def test_it_cannot_change_unseen(name):
    assert "changed" in kinds_between(*versions(EDITS[name]))


def test_a_state_with_another_name_is_a_rename():
    old, _ = versions(f"""state doc [rows(docs)] {{ initial: open  open -> approved }} {APPROVE}
        policy "early" [update] for (id, d) in docs {{ get_status(id) != "approved" }}""")
    (change,) = changes_between(old, old.replace("approved", "accepted"))
    assert change.sentence.startswith("renamed: `approved` is now `accepted`; apart from that")


def test_a_workflow_or_a_step_may_get_another_name():
    old, _ = versions(WAITING.replace("WAIT", "until flags.has(id)"))
    new = old.replace("waiting", "pausing").replace("flow(", "process(")
    assert kinds_between(old, new.replace("workprocess", "workflow")) <= {"equal"}


@pytest.mark.parametrize(
    "settings", [{"require_claims": None}, {"operator_role": "member"}, {"issuer": "https://b"}]
)
def test_the_settings_of_an_identity_provider_are_recorded(settings):
    program = checked(versions("")[0])
    provider = OidcSection(issuer="https://a", require_claims={"hd": "example.org"})
    old, new = (Manifest(oidc=(x,)) for x in (provider, replace(provider, **settings)))
    (change,) = changes_since(table_of(program, old), table_of(program, new), program, new)
    assert change.fails
    assert change.details


def test_a_login_handler_cannot_be_removed_unseen():
    edit = ";; cell Login { «on admit(who: Caller) -> Caller [login] { who }»«» }"
    old, new = (load_program(source) for source in versions(edit))
    assert any(x.fails for x in changes_since(table_of(old), table_of(new), new, Manifest()))


def test_no_secret_of_an_identity_provider_is_recorded():
    manifest = Manifest(login={"corp": LoginSection(issuer="https://a", client_secret="env:KEY")})
    text = file_text(table_of(checked(versions("")[0]), manifest))
    assert "https://a" in text
    assert "env:KEY" not in text
