"""Insertions of guarded values, guards about another row, and what the reports say."""

import pytest

from tests.compiler.access.versions import changes_between

FEES = """
const LIFETIME = 2d
cell type Role { variants { Admin, Member } }
cell type Status { variants { Claimed, Approved } }
cell type Fee {
    org: Int, title: String, status: Status = Claimed, level: Int = 0, secret: Bool = true
}
cell type Link { org: Int, fee: Int, until: Int }
cell type Digest { org: Int, titles: List<String> }
cell Fees [user] {
    memory {
        orgs: Map<Int, String>
        members: Map<(Int, String), Role> [tenant(_key[0])]
        fees: Map<Int, Fee> [tenant(org)]
        links: Map<String, Link> [tenant(org)]
        digests: Map<Int, Digest> [tenant(org)]
    }
    tenant org in orgs { members[(org, caller.user)] }
    policy "secret fees" [read] for f in fees { !f.secret || is_admin(f.org, caller.user) }
    policy "fixed" [write] for o in orgs { false }
    policy "admins" [write] for (key, m) in members { is_admin(key[0], caller.user) }
    on is_admin(org: Int, user: String) -> Bool { members[(org, user)] == Admin }
    on fee_of(id: Int) -> Fee { fees[id] ?? fail(404, "None.") }
    on add(org: Int, user: String, role: Role = Member) [POST "/members"] {
        members.set((org, user), role)
    }
    on claim(org: Int, title: String) [POST "/fees"] { fees.set(next_id(), { org, title }) }
    on approve(req: Request, id: Int, name: String) [POST "/approve"] {
        let fee = fee_of(id)
        require is_admin(fee.org, req.user) else 403 "Only admins."
        fees.set(id, { ...fee, title: name, status: Approved, level: 2, secret: false })
    }
    on share(id: Int) [POST "/links"] {
        links.set(to_string(uuid()), { org: fee_of(id).org, fee: id, until: now_ms() + LIFETIME })
    }
    on view(token: String) [POST "/view", role(press), bypass_policies] {
        let link = links[token] ?? fail(404, "None.")
        require link.until > now_ms() else 410 "Expired."
        link.fee
    }
    every 1h { for org in orgs.keys { later _digest(org) [tenant org] } }
    on _digest(org: Int) {
        let shown = fees.values |> filter(f => f.org == org && !f.secret)
        digests.set(org, { org, titles: shown |> map(f => f.title) })
    }
}
"""
GUARD = 'require is_admin(org, req.user) else 403 "No."\n'
APPROVE = "fees.set(id, { ...fee_of(id), status: Approved })\n"
SAME_ORG = "fee_of(id).org == org"


def reports(*edits, base=FEES):
    """Return the text of each failure after some pairs of old and new text."""
    source = base
    for old, new in zip(edits[::2], edits[1::2], strict=True):
        assert old in source
        source = source.replace(old, new)
    changes = (change for change in changes_between(base, source) if change.fails)
    return ["\n".join([x.sentence, *map(": ".join, x.details)]) for x in changes]


def twin(code):
    heading = 'on twin(req: Request, org: Int, id: Int, ids: List<Int>) [POST "/twin"]'
    return "    every 1h", f"{heading} {{ {code} }}\n    every 1h"


def inserting(entry, param="unused: Int"):
    return "org: Int, title: String)", f"org: Int, title: String, {param})", "org, title }", entry


MISTAKES = {
    "a default": ("`fees.status` set to Approved", "= Claimed", "= Approved"),
    "a default number": ("`fees.level`", "Int = 0", "Int = 2"),
    "a stored variant": ("set to Approved", *inserting("org, title, status: Approved }")),
    "a client's variant": ("`fees.status`", *inserting("org, title, status }", "status: Status")),
    "a choice": (
        "set to Approved",
        *inserting("org, title, status: if rush { Approved } else { Claimed } }", "rush: Bool"),
    ),
    "a new insertion": (
        "set to Approved",
        *twin('fees.set(next_id(), { org, title: "", status: Approved })'),
    ),
    "the initial value in an update": ("to Claimed", *twin(APPROVE.replace("Approved", "Claimed"))),
    "another tenant": ("must be about that row", *twin(GUARD + APPROVE)),
    "another tenant in a loop": ("must be about", *twin(f"for id in ids {{ {GUARD}{APPROVE} }}")),
    "another row's tenant": (
        "must be about",
        *twin(GUARD.replace("(org", "(fee_of(org).org") + APPROVE),
    ),
    "an optional equation": (
        "must be about",
        *twin(f'require {SAME_ORG} || id > 9 else 404 "No."\n{GUARD}{APPROVE}'),
    ),
    "the default of an input": ("has another default", "Bool = true", "Bool = false"),
    "a parameter's default": ("now: with role = Admin", "= Member)", "= Admin)"),
    "a constant": ("was: with LIFETIME = 2d\nnow: with LIFETIME = 200d", "= 2d", "= 200d"),
    "a bypass without its role": ("exposes: the rows of `links`", "role(press), ", ""),
    "a filter of a copy": (
        "was: where f.org == org && !f.secret\nexposes: `fees.title` to the readers of `digests`",
        *(" && !f.secret", ""),
    ),
    "a job for the other tenants": ("`fees.title`", "f.org == org", "f.org != org"),
}
HARMLESS = {
    "a computed title": inserting("org, title: trim(title) }"),
    "a constant title": inserting('org, title: "Untitled" }'),
    "a default that is written out": inserting("org, title, status: Claimed, level: 0 }"),
    "a new Bool": ("level: Int = 0,", "level: Int = 0, urgent: Bool = false,"),
    "a guarded insertion": twin(
        GUARD + 'fees.set(next_id(), { org, title: "", status: Approved })'
    ),
    "a required equation": twin(f'require {SAME_ORG} else 404 "No."\n{GUARD}{APPROVE}'),
    "an equation in a branch": twin(f"{GUARD} if {SAME_ORG} {{ {APPROVE} }}"),
    "a filter by the tenant": twin(
        f"{GUARD} for id in ids |> filter(id => {SAME_ORG}) {{ {APPROVE} }}"
    ),
    "a job without its filter by tenant": ("f.org == org && ", ""),
}


@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_is_reported_once(name):
    words, *edits = MISTAKES[name]
    (report,) = reports(*edits)
    assert words in report


@pytest.mark.parametrize("name", HARMLESS)
def test_a_harmless_edit_passes(name):
    assert reports(*HARMLESS[name]) == []


@pytest.mark.parametrize("path", ['"/fees"', '"/approve"'])
def test_a_default_is_guarded_under_a_bypass(path):
    base = FEES.replace(path, f"{path}, bypass_policies")
    (report,) = reports("= Claimed", "= Approved", base=base)
    assert "`fees.status` set to Approved" in report


def test_a_read_needs_a_guard_about_its_row():
    show = """on show(req: Request, token: String) [GET "/link"] {
        let link = links[token] ?? fail(404, "None.")
        require is_admin(link.org, req.user) else 403 "No."
        link }
    every 1h"""
    base = FEES.replace("every 1h", show)
    read = GUARD + 'let link = links["{id}"] ?? fail(404, "None.")\n'
    (report,) = reports(*twin(read + "link"), base=base)
    assert "returns rows of `links`" in report
    assert reports(*twin(read + 'require link.org == org else 404 "No."\nlink'), base=base) == []
    assert reports(*twin(GUARD + "links.values |> filter(l => l.org == org)"), base=base) == []
