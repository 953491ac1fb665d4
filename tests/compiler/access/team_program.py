"""A small program with a tenant."""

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
