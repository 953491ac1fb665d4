"""`figure`, `chart` and `history` show what their reader may see, and nothing else."""

import pytest

from somac.formatter import format_text
from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor
from tests.runtime.validation.wire_programs import diagnostics

pytestmark = pytest.mark.slow

SOURCE = """type Euros = Decimal [places(2), currency("EUR")]
cell type Kind { variants { Flat Garage } }
cell type Person { id: Int, org: Int, name: String }
cell type Member { org: Int, user: String, email: String }
cell type Lease {
    id: Int, org: Int, owner: String, person: Int, kind: Kind, rent: Euros, note: String?
}

cell Office [user, frame(german)] {
    memory {
        orgs: Map<Int, String>
        members: Map<(Int, String), Member> [tenant(_key[0])]
        people: Map<Int, Person> [tenant(org)]
        leases: Map<Int, Lease> [tenant(org), references(person -> people), versioned]
    }
    state stage [rows(leases)] { initial: offered  offered -> signed  signed -> given_up }
    state deposit [rows(leases)] { initial: due  due -> paid }
    tenant org in orgs { members.has((org, caller.user)) }
    policy "fixed firms" [write] for name in orgs { false }
    policy "fixed members" [write] for m in members { false }
    policy "own leases" [read] for l in leases { l.owner == caller.user }

    on german() { Frame { language: "de" } }
    on login(name: String) [POST "/api/login", public] { sign_in(name) }
    on enter(req: Request, org: Int) [POST "/api/join", bypass_policies] {
        orgs.set(org, "Firm")
        members.set((org, req.user), { org, user: req.user, email: "{req.user}@example.com" })
        people.set(org, { id: org, org, name: "<b>Person {org}" })
    }
    on save(lease: Lease) [POST "/api/leases", bypass_policies] { leases.set(lease.id, lease) }
    on remove(id: Int) [POST "/api/removals", bypass_policies] { leases.delete(id) }
    on move(id: Int, to: String) [POST "/api/moves", bypass_policies] {
        if to == "paid" { transition(id, "paid") }
        if to == "signed" { transition(id, "signed") }
        if to == "given_up" { transition(id, "given_up") }
    }
    on total() -> Euros { decimal(leases.values |> sum_by("rent")) }

    lookup person [search(name)] for p in people { p.name }
    lookup author [key(user), scan] for m in members { m.email }

    page stages(org: Int, id: Int) [GET "/{org}/stages/{id}"] {
        history leases[id] { stage, deposit, rent }
    }

    page people_list(org: Int) [GET "/{org}/people", scan] {
        table [sort(id, name)] for p in people { name }
    }

    page lease_page(org: Int, id: Int) [GET "/{org}/leases/{id}"] {
        figure "Total" total()
        figure "Leases" (1 + 1) * 600
        chart [lines] for l in leases where l.kind == Flat {
            person, rent
            "Twice": l.rent * 2
        }
        history leases[id] { person, kind, rent }
    }
}
"""


@pytest.fixture(scope="module")
def users():
    served = Served(SOURCE)
    visitors = {name: Visitor(served) for name in ("ann", "bob")}
    for name, visitor in visitors.items():
        visitor.api("POST", "/api/login", {"name": name})
        for org in range(1, 6):
            visitor.api("POST", "/api/join", {"org": org})
    return visitors


def save(user, id, org, **fields):
    lease = {"id": id, "org": org, "person": org, "owner": "ann", "kind": "Flat", **fields}
    response = user.api("POST", "/api/leases", lease)
    assert response.status < 300, response.body


def texts(page, selector):
    return [" ".join(element.get_text(" ").split()) for element in page.document.select(selector)]


def test_figures_and_charts_have_the_notation_and_the_labels_of_the_page(users):
    save(users["ann"], 1, 1, rent="1200.50")
    save(users["ann"], 2, 1, rent="80", kind="Garage")
    page = users["ann"].get("/1/leases/1")
    assert texts(page, ".ui-figures dl") == ["Summe 1.280,50 €", "Leases 1200"]
    assert texts(page, ".ui-chart tr") == ["Person Rent Twice", "<b>Person 1 1.200,50 € 2.401,00 €"]


def test_the_link_to_an_order_without_a_column_is_translated(users):
    assert "Sortieren nach Id" in texts(users["ann"].get("/1/people?sort=name"), "main a")


def test_a_history_has_the_changes_of_its_fields(users):
    save(users["ann"], 3, 2, rent="900")
    save(users["bob"], 3, 2, rent="950")
    save(users["bob"], 3, 2, rent="950", note="not listed")
    page = users["ann"].get("/2/leases/3")
    assert texts(page, ".ui-history dl") == [
        "Rent 900,00 € → 950,00 €",
        "Person <b>Person 2 Kind Flat Rent 900,00 €",
    ]
    assert [x.split()[:2] for x in texts(page, ".ui-history p")] == [
        ["Geändert", "bob@example.com"],
        ["Angelegt", "ann@example.com"],
    ]


def test_a_history_has_the_transitions_of_its_states(users):
    save(users["ann"], 7, 2, rent="900")
    for name, state in (("ann", "signed"), ("bob", "given_up")):
        users[name].api("POST", "/api/moves", {"id": 7, "to": state})
    users["ann"].api("POST", "/api/moves", {"id": 7, "to": "paid"})
    page = users["ann"].get("/2/stages/7")
    assert texts(page, ".ui-history dl") == [
        "Deposit Due → Paid",
        "Stage Signed → Given up",
        "Stage Offered → Signed",
        "Rent 900,00 €",
    ]
    assert texts(page, ".ui-history p")[1].startswith("Geändert bob@example.com")
    assert len(page.document.select(".ui-history .ui-badge")) == 6
    for name, address in (("bob", "/2/stages/7"), ("ann", "/3/stages/7")):
        hidden = users[name].get(address)
        assert texts(hidden, ".ui-empty") == ["Es gibt keine Änderungen anzuzeigen."]


def test_a_history_that_a_policy_cuts_does_not_say_why(users):
    save(users["ann"], 8, 2, rent="900")
    users["ann"].api("POST", "/api/moves", {"id": 8, "to": "signed"})
    save(users["ann"], 8, 2, rent="900", owner="bob")
    page = users["bob"].get("/2/stages/8")
    assert texts(page, ".ui-history li") == ["Einige Änderungen können nicht angezeigt werden."]


def test_a_long_history_says_that_it_is_cut_off(users):
    for rent in range(102):
        save(users["ann"], 4, 3, rent=str(rent))
    page = users["ann"].get("/3/leases/4")
    assert len(texts(page, ".ui-history li")) == 100
    assert texts(page, ".ui-empty") == ["Ältere Änderungen werden nicht angezeigt."]


@pytest.mark.parametrize(("id", "owner", "org"), [(5, "bob", 4), (6, "ann", 5)])
def test_a_row_that_changes_its_owner_or_tenant_leaves_nothing_behind(users, id, owner, org):
    def shown(user, at):
        return " ".join(texts(users[user].get(f"/{at}/leases/{id}"), "main"))

    old, new = f"{id}11,11", f"{id}22,22"
    save(users["ann"], id, 4, rent=old.replace(",", "."))
    assert shown("ann", 4).count(old) >= 2
    if org != 4:  # A row cannot move, but its key can be used again.
        users["ann"].api("POST", "/api/removals", {"id": id})
    save(users["ann"], id, org, rent=new.replace(",", "."), owner=owner)
    assert old not in shown("ann", 4) + shown(owner, org)
    assert new not in shown("ann", 4)
    assert new in shown(owner, org)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("[lines]", "[lines, bars]", "either bars or lines"),
        ("[lines]", "[pie]", "`pie` is no option here"),
        ('person, rent\n            "Twice": l.rent * 2', "rent", "needs a category and a series"),
        ("person, rent\n", "rent, owner\n", "cannot draw 'owner', which is String"),
        ("history leases[id]", "history id", "takes a slot and a key"),
        ("history leases[id]", "history orgs[id]", "shows the fields of a record"),
        ("person, kind, rent }", "rnet }", "Lease has no field 'rnet'"),
        ("person, kind, rent }", "rent: 1 }", "only shows stored fields"),
        (", versioned]", "]", "keeps no history"),
        ("l.owner == caller.user }", "date(2027, 1, 1) <= today() }", "has hidden"),
        (
            "l.owner == caller.user }",
            'get_status(l.id, "stage") == "signed" }',
            'versions that policy "own leases" has hidden',
        ),
    ],
)
def test_a_mistake_has_its_own_error(old, new, message):
    errors = [x for x in diagnostics(SOURCE.replace(old, new)) if x.severity.name == "ERROR"]
    assert {message in error.message for error in errors} == {True}


def test_the_formatter_keeps_the_statements():
    page = SOURCE[SOURCE.index("    page lease_page") :]
    assert format_text(SOURCE).text.endswith(page)


FEES = """cell type Fee {
    id: Int, term: Int, amount: Decimal [places(2), currency(code)], code: String
}
cell type Sum { term: Int, eur: Int [label("In euros")] }
cell Fees [public] {
    memory { fees: Map<Int, Fee> [versioned] }
    on save(fee: Fee) [POST "/api/fees"] { fees.set(fee.id, fee) }
    page fee_list(term: Int = 1) [GET "/", scan] {
        figure "Term" term
        chart for x in [1] |> map(n => Sum { term, eur: n }) { term, eur }
        table [between(amount), export] for f in fees where f.term == term {
            amount
            "Both": markup("No. {f.id}<br><b>T</b>erm")
        }
        history fees[1] { amount }
    }
}"""


@pytest.fixture(scope="module")
def clerk():
    clerk = Visitor(Served(FEES))
    for code in ("EUR", "CHF"):
        clerk.api("POST", "/api/fees", {"id": 1, "term": 1, "amount": "100", "code": code})
    return clerk


def test_an_amount_keeps_its_currency_in_a_history_and_in_an_export(clerk):
    assert texts(clerk.get("/"), ".ui-history dd")[0] == "100.00 EUR → 100.00 CHF"
    lines = clerk.api("GET", "/-/export.csv").body.splitlines()
    assert [line.lstrip("\ufeff") for line in lines] == [
        "Amount,Both,Code",
        "100.00,No. 1 Term,CHF",
    ]


def test_an_invalid_filter_never_resets_a_parameter_of_the_page(clerk):
    assert texts(clerk.get("/?amount_from=x"), ".ui-figures dd") == ["1"]
    assert texts(clerk.get("/?term=2"), ".ui-figures dd") == ["2"]
    for query, field in (("term=2&amount_from=x", "amount_from"), ("term=x", "term")):
        page = clerk.get(f"/?{query}")
        assert (page.status, [*page.errors]) == (200, [field])
        assert not page.document.select(".ui-figures, .ui-chart, table")
        assert texts(page.press("Filter", term="2", amount_from=""), ".ui-figures dd") == ["2"]


def test_rows_that_a_map_makes_have_the_labels_of_their_type(clerk):
    assert texts(clerk.get("/"), ".ui-legend li") == ["In euros"]
