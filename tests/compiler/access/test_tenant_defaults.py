"""Outsiders write only what a policy says they may, and `unique` stays within its tenant."""

import pytest

from somac.frontend.program import slots_of
from tests.compiler.access.check_errors import codes_of, errors_of
from tests.support.commands import call_soma
from tests.support.programs import load_program

SITES = """
cell type Folder { org: Int }
cell type Page { org: Int, folder: Int, author: String, slug: String, published: Bool %(field)s }
cell Sites [user] {
    memory {
        orgs: Map<Int, String> [persistent]
        folders: Map<Int, Folder> [persistent, tenant(org)]
        pages: Map<Int, Page> [persistent, %(properties)s]
    }
    tenant org in orgs { orgs[org] == caller.user }
    policy "fixed" [write] for owner in orgs { false }
    %(policies)s
    on save(id: Int, page: Page) [PUT "/pages/{id}"] { pages.set(id, page) }
}"""
MEMBER = "orgs[p.org] == caller.user"
AUTHOR = "p.author == caller.user"
SHOWN = f"p.published || {MEMBER}"


def sites(properties, *policies, field=""):
    written = (f'policy "p{at}" {policy}' for at, policy in enumerate(policies))
    return SITES % {"properties": properties, "policies": "\n".join(written), "field": field}


def rows(marks, condition):
    return f"{marks and f'[{marks}]'} for p in pages {{ {condition} }}"


def changes(marks, condition):
    return f"{marks and f'[{marks}]'} for old -> new in pages {{ {condition} }}"


IN_A_FOLDER = "tenant(org, custom_policies), references(folder -> folders)"
OWN_CHANGE = "(old == () || old.author == caller.user) && (new == () || new.author == caller.user)"


@pytest.mark.parametrize(
    ("policies", "codes"),
    [
        ([rows("", SHOWN)], ["E551"]),
        ([rows("any_caller", SHOWN)], ["E551"]),
        ([rows("", f"p.author == caller.user || {MEMBER}")], ["E551"]),
        ([rows("", SHOWN), rows("insert, update", MEMBER)], ["E551"]),
        ([rows("read", SHOWN), changes("", OWN_CHANGE)], ["E551"]),
        ([rows("read, write", SHOWN)], ["E553"]),
        ([rows("read", SHOWN), rows("write", "true")], ["E553"]),
        ([rows("read", MEMBER), rows("write", "true")], ["E553"]),
        ([rows("", SHOWN), rows("write", "p.author != caller.user")], ["E553"]),
        (
            [rows("read", SHOWN), changes("write", "old == () || old.author == caller.user")],
            ["E553"],
        ),
        ([rows("read", SHOWN), changes("write", OWN_CHANGE)], ["E553"]),
        ([rows("read", SHOWN), rows("write", AUTHOR)], ["E553"]),
        ([rows("read", SHOWN), rows("write", f"{MEMBER} || ({AUTHOR} && !p.published)")], ["E553"]),
        ([rows("read", SHOWN), rows("write, any_caller", AUTHOR)], []),
        ([rows("read", SHOWN), rows("write", AUTHOR), rows("insert", MEMBER)], []),
        ([rows("read", SHOWN), rows("write", f"{AUTHOR} && orgs[p.org] == p.author")], []),
        ([rows("read", SHOWN), rows("write", MEMBER)], []),
        ([rows("", SHOWN), rows("write", MEMBER)], []),
        ([rows("read, write, any_caller", SHOWN)], []),
        ([rows("read, insert", MEMBER), rows("update, delete", "!p.published")], []),
        ([rows("", "false")], []),
    ],
)
def test_custom_policies_grant_only_the_writes_that_they_state(policies, codes):
    errors = errors_of(sites("tenant(org, custom_policies)", *policies))
    assert [(error.code, error.edits) for error in errors] == [(code, ()) for code in codes]


@pytest.mark.parametrize(
    ("properties", "policies", "codes"),
    [
        ("no_tenant", [rows("", "p.published || p.author == caller.user")], ["E553"]),
        ("no_tenant", [rows("any_caller", "p.published || p.author == caller.user")], []),
        ("no_tenant", [rows("", SHOWN), rows("write", "p.author == caller.user")], []),
        ("no_tenant", [rows("", "p.published && p.author == caller.user")], []),
        ("no_tenant", [rows("", "true")], []),
        ("tenant(org)", [rows("", "p.published || p.author == caller.user")], []),
        (IN_A_FOLDER, [rows("read, write", AUTHOR)], []),
    ],
)
def test_a_condition_for_readers_opens_no_other_slot_for_writes(properties, policies, codes):
    assert codes_of(sites(properties, *policies)) == codes


@pytest.mark.parametrize(
    ("path", "condition"),
    [
        ("author", AUTHOR),
        ("_key[0]", "key[0] == caller.user"),
    ],
)
def test_a_user_who_is_the_tenant_needs_no_other_test(path, condition):
    source = f"""cell type Page {{ author: String }}
    cell Sites [user] {{
        memory {{
            users: Map<String, Int>
            pages: Map<(String, Int), Page> [tenant({path}, custom_policies)]
        }}
        tenant name in users {{ name == caller.user }}
        policy "fixed" [write] for age in users {{ false }}
        policy "own" [read, write] for (key, p) in pages {{ {condition} }}
    }}"""
    assert codes_of(source) == []


@pytest.mark.parametrize(
    ("properties", "codes"),
    [
        ("unique(slug)", ["E552"]),
        ("unique(lowercase(slug), author)", ["E552"]),
        ("unique(folder, slug)", ["E552"]),
        ("unique(org, slug), unique(author)", ["E552"]),
        ("unique(slug, org)", []),
        ("unique(slug, global)", []),
        ("unique(folder, slug), references(folder -> folders)", []),
    ],
)
def test_unique_includes_the_tenant_or_is_global(properties, codes):
    errors = errors_of(sites(f"tenant(org), {properties}"))
    assert [(error.code, error.edits) for error in errors] == [(code, ()) for code in codes]


def test_a_field_named_global_stays_a_field():
    text = sites("tenant(org), unique(slug, global)", field=", global: Bool")
    (error,) = errors_of(text)
    assert "rename the field `global`" in error.fix
    (unique,) = slots_of(load_program(text).live[0])["pages"].properties[1:]
    assert [field.value for field in unique.args] == ["slug", "global"]


def test_global_keeps_the_stored_constraint(tmp_path, monkeypatch):
    def save(key, org):
        page = f'{{"org": {org}, "folder": 1, "author": "", "slug": "a", "published": true}}'
        return call_soma("run", "app.cell", "save", str(key), page)

    monkeypatch.chdir(tmp_path)
    program = tmp_path / "app.cell"
    program.write_text(sites("no_tenant, unique(slug)", rows("", MEMBER)))
    save(1, 1).check()
    program.write_text(sites("tenant(org), unique(slug, global)"))
    assert save(1, 1).err == ""
    assert "slug" in save(2, 2).err
    properties = slots_of(load_program(program.read_text()).live[0])["pages"].properties
    plain = slots_of(load_program(sites("tenant(org), unique(slug)")).live[0])["pages"].properties
    assert repr(properties) == repr(plain)


@pytest.mark.parametrize(
    ("policy", "codes"),
    [
        ("[public] for n in notes { n > 0 }", ["E553"]),
        ("for n in notes { n > 0 }", []),
        ("for n in notes { caller.claims.banned != true }", ["E554"]),
        ("for n in notes { caller.claims.active == true }", []),
    ],
)
def test_a_policy_does_not_grant_by_accident(policy, codes):
    assert codes_of(f'cell A {{ memory {{ notes: Map<Int, Int> }} policy "p" {policy} }}') == codes
