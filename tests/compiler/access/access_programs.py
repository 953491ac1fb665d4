"""Generates programs whose routes get around the policies, with right and wrong checks.

Each policy has a twin in Python, so that the law does not take the compiler's word for it.
"""

from random import Random
from typing import NamedTuple

from tests.compiler.access.team_program import teams

POLICIES = {
    "true": lambda row, user, role: True,
    "is_admin(row.org, caller.user)": lambda row, user, role: role == "Admin",
    "row.author == caller.user": lambda row, user, role: row["author"] == user,
    "row.author == caller.user || is_admin(row.org, caller.user)": (
        lambda row, user, role: row["author"] == user or role == "Admin"
    ),
}
CHECKS = (
    "true",
    "is_member(org, req.user)",
    "is_member(org, req.user)",
    'is_admin(org, req.user ?? "")',
    "is_member(doc(id).org, req.user)",
    "doc(id).open",
    "doc(id).author == req.user",
    "doc(id).code == token",
    "token != () && doc(id).code == token",
    'contains(req.roles, "staff")',
)
SELECTIONS = (
    "let d = doc(id)\n ACTION",
    'let d = doc(id)\n require d.org == org else 404 "none"\n ACTION',
    'let d = doc(id)\n require d.org == org else 404 "not {d.text}"\n ACTION',
    "let d = docs.values |> find(x => x.org == org)\n if d != () { ACTION }",
    "for d in docs.values |> filter(x => x.org == org) { ACTION }",
    "for d in docs.values |> filter(x => x.org == org || x.open) |> take(3) { ACTION }",
    "for d in docs.values { if d.org == org { ACTION } }",
    "for d in docs.values { if d.org == org { continue }\n ACTION }",
    "let n = 0\n while n < 2 { let d = docs[id + n]\n n += 1\n if d != () { ACTION } }",
    "let all = all_docs_of(org)\n let seen = docs_of(org)\n for d in all { ACTION }",
    "for (i, d) in enumerate(docs_of(org)) { ACTION }",
)
ACTIONS = (
    "print(d.text)",
    "print(d.text)",
    "docs.delete(d.id)",
    "docs.set(d.id, { ...d, open: !d.open })",
    'remarks.set(next_id(), { org: d.org, doc: d.id, author: "ann" })',
    "board.set(d.id, d.text)",
)
CALLS = {
    "NAME_work(org, id)": "",
    "let outcome = try { NAME_work(org, id) }": "",
    "each 1 n in [id] { NAME_work(org, n) }": "",
    "later NAME_work(org, id) [tries 1, caller]": "",
    "later NAME_job(org, id, 0) [tries 1, caller]": """on NAME_job(org: Int, id: Int, n: Int) {
        if n < 2 { later NAME_job(org, id, n + 1) [tries 1, caller] } else { NAME_work(org, id) }
    }""",
    "NAME_run(uuid(), org, id)": """workflow NAME_run(key: String, org: Int, id: Int) [public] {
        step NAME_resting: sleep 1s
        NAME_work(org, id)
    }""",
}
FORGERY = """on forge(req: Request, org: Int, id: Int, token: String?) [POST "/forge", user] {
    docs.set(id, { ...doc(id), id: id + 1 }) }"""
SET_UP = """
on _seed(author: String, org: Int, open: Bool, code: String?) {
    orgs.set(org, { name: "" })
    let id = next_id()
    docs.set(id, { id, org, author, text: "<{id}>", open, code })
    remarks.set(1000000 + id, { org, doc: id, author: "bob" })
}
on docs_of(org: Int) -> List<Doc> { docs.values |> filter(x => x.org == org) }
on all_docs_of(org: Int) -> List<Doc> [bypass_policies] { docs_of(org) }
on _join(org: Int, user: String, role: Role) { members.set((org, user), role) }
on _rows() {
    return {
        docs: docs.keys |> map(key => [key, docs[key]]),
        remarks: remarks.keys |> map(key => [key, remarks[key]]),
        board: board.keys |> map(key => [key, board[key]]),
    }
}"""


class AccessProgram(NamedTuple):
    """A source with its routes, and the condition of each slot and operation."""

    source: str
    routes: list[str]
    policies: dict[tuple[str, str], str]

    def permits(self, slot, operation, row, user, role):
        needed = [operation] if operation == "insert" else ["read", operation]
        conditions = (POLICIES[self.policies.get((slot, name), "true")] for name in needed)
        return role is not None and all(holds(row, user, role) for holds in conditions)


def route_text(name, check, work, call, on_route="user", on_helper="bypass_policies"):
    params = "req: Request, org: Int, id: Int, token: String?"
    helper_marks = f"[{on_helper}]" if on_helper else ""
    return f"""
    on NAME({params}) [POST "/NAME", {on_route}] {{
        require {check} else 403 "no"
        {call}
    }}
    on NAME_work(org: Int, id: Int) {helper_marks} {{ {work} }}
    {CALLS[call]}""".replace("NAME", name)


def program_of(routes, policies):
    """Return a program with some routes, by their names."""
    texts = [
        f'policy "{operation} {slot}" [{operation}] for row in {slot} {{ {condition} }}'
        for (slot, operation), condition in policies.items()
    ]
    return AccessProgram(teams("\n".join([*texts, *routes.values(), SET_UP])), [*routes], policies)


def generated(seed):
    draw = Random(seed)
    policies = {
        (slot, operation): draw.choice(list(POLICIES))
        for slot in ("docs", "remarks")
        for operation in draw.sample(["read", "insert", "update", "delete"], 2)
    }
    routes = {"forge": FORGERY} if draw.random() < 0.3 else {}
    for name in ("a", "b", "c", "e"):
        work = draw.choice(SELECTIONS).replace("ACTION", draw.choice(ACTIONS))
        guard = draw.choice(["user", "user", "public"])
        rights = [(f"{guard}, bypass_policies", ""), (guard, "bypass_policies"), (guard, "")]
        (marks,) = draw.choices(rights, [2, 2, 1])
        routes[name] = route_text(name, draw.choice(CHECKS), work, draw.choice([*CALLS]), *marks)
    return program_of(routes, policies)
