"""A small program with a tenant, and the labels that format 1 records of a source."""

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.manifest import Manifest
from somac.prove.access.table import access_table
from somac.verify.access_file import line_text
from tests.support.programs import load_program

TEAMS = """
cell type Role { variants { Admin, Member } }
cell type Org { name: String }
cell type Doc { id: Int, org: Int, author: String, text: String, open: Bool, code: String? }
cell type Remark { org: Int, doc: Int, author: String }

cell A {
    memory {
        orgs: Map<Int, Org> [persistent]
        members: Map<(Int, String), Role> [persistent, tenant(_key[0]), references(_key[0] -> orgs)]
        docs: Map<Int, Doc> [persistent, tenant(org)]
        remarks: Map<Int, Remark> [persistent, tenant(org), references(doc -> docs, cascade)]
        board: Map<Int, String> [persistent, public]
    }
    tenant org in orgs { members[(org, caller.user)] }
    policy "orgs" [write] for (id, o) in orgs { is_admin(id, caller.user) }
    policy "members" [write] for (key, role) in members { is_admin(key[0], caller.user) }

    on is_member(org: Int, user: String?) -> Bool { members.has((org, user ?? "")) && user != () }
    on is_admin(org: Int, user: String) -> Bool { members[(org, user)] == Admin }
    on doc(id: Int) -> Doc { docs[id] ?? fail(404, "none") }
    on add(req: Request, org: Int, text: String, open: Bool, code: String?) [POST "/docs", user] {
        let id = next_id()
        docs.set(id, { id, org, author: req.user, text, open, code })
    }
    CODE
}
"""


def teams(code=""):
    return TEAMS.replace("CODE", code)


def table_of(source):
    program = load_program(source)
    errors = [x.message for x in check(program, Manifest()) if x.severity is Severity.ERROR]
    assert not errors, (errors, source)
    return access_table(program, Manifest())


def format_1_text(table):
    """Return the access file that Soma 0.7.0 writes for a table, without its comments."""
    policies = [line_text(line) for line in table.lines() if not line.route]
    routes = [line_text(line) for line in table.lines() if line.route]
    return "\n".join(["format = 1", "[policies]", *policies, "[routes]", *routes]) + "\n"


def described(line):
    return f"{', '.join(line.operations)} {line.slot}: {', '.join(map(str, line.grants))}"


def route_lines(source):
    return [described(line) for line in table_of(source).lines() if line.route]


def policy_lines(source, slot):
    lines = table_of(source).lines()
    return [described(line) for line in lines if line.slot == slot and not line.route]
