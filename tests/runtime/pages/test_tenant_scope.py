"""A page of one tenant neither shows nor changes the rows of its user's other tenants."""

import pytest
import trio

from tests.runtime.pages.law.twins import Twin
from tests.runtime.validation.wire_programs import diagnostics
from tests.support.programs import compile_program, load_program

pytestmark = pytest.mark.slow

SOURCE = """
cell type Org { id: Int, name: String, owner: String }
cell type Draft { name: String [min_length(1)] }
cell type Lease { id: Int, org: Int, rent: Int, ...Draft }
cell type Bill { id: Int, org: Int, lease: Int }
cell type Advert { org: Int, text: String }

cell Firm [prefix: "/api", user] {
    memory {
        orgs: Map<Int, Org>
        leases: Map<Int, Lease> [tenant(org), references(org -> orgs)]
        bills: Map<Int, Bill> [tenant(org), references(lease -> leases)]
        keys: Map<(Int, Int), String> [tenant(_key[0])]
        adverts: Map<Int, Advert> [tenant(org, custom_policies)]
        rates: Map<Int, Int> [public]
    }
    tenant org in orgs { orgs[org]?.owner == caller.user }
    policy "fixed" [write] for o in orgs { false }
    policy "all read adverts" [read, public] for a in adverts { true }
    policy "nobody writes adverts" [write] for a in adverts { false }

    on seed() [POST "/seed", public, bypass_policies] {
        for org in [1, 2] {
            orgs.set(org, { id: org, name: "Firm{org}", owner: "ann" })
            leases.set(org, { id: org, org, rent: 100 * org, name: "Lease{org}" })
            bills.set(org, { id: org, org, lease: org })
            keys.set((org, 1), "Key{org}")
            adverts.set(org, { org, text: "Advert{org}" })
        }
        rates.set(1, 19)
        sign_in("ann")
    }
    on names() [GET "/names", scan] { leases.values |> map(l => l.name) }
    on lease(id: Int) -> Lease { leases[id] ?? fail(404, "No lease.") }
    on my_orgs() -> List<Org> { [1, 2] |> filter(x => leases.has(x)) |> map(x => org_of(x)) }
    on org_of(id: Int) -> Org { orgs[id] ?? fail(404, "No firm.") }
    on everywhere() [all_tenants] { leases.values }
    on rename(id: Int, draft: Draft) [PUT "/leases/{id}"] {
        leases.set(id, { ...lease(id), ...draft })
    }
    on move(id: Int, draft: Draft) [PUT "/moves/{id}", all_tenants] { rename(id, draft) }
    on defer(id: Int) [PUT "/raises/{id}"] { later raise_rent(id) [row leases[id]] }
    on queue(id: Int) [PATCH "/raises/{id}"] { later raise_rent(id) [caller] }
    on raise_rent(id: Int) { leases.set(id, { ...lease(id), rent: 1 }) }
    on drop_bill(id: Int) [DELETE "/bills/{id}"] { bills.delete(id) }
    on add(org: Int, draft: Draft) [POST "/{org}/leases", per_user] {
        require leases.len < 2 else 409 "Two leases for each user."
        leases.set(9, { id: 9, org, rent: 0, ...draft })
    }
}

cell Screens [prefix: "/{org}", user, frame(firm_frame)] {
    on firm_frame() -> Frame { { name: "frame={leases.len};" } }

    page reads(org: Int) [GET "/reads"] {
        let of_first = bills.values |> filter(b => b.lease == 1)
        let of_second = bills.values |> filter(b => b.lease == 2)
        markup("get={leases[1]?.name ?? "-"},{leases[2]?.name ?? "-"};")
        markup("has={leases.has(1)},{leases.has(2)},{keys.has((1, 1))},{keys.has((2, 1))};")
        markup("len={leases.len},{len(leases.keys)},{len(keys.keys)},{adverts.len};")
        markup("sum={sum(leases.values |> map(l => l.rent))};")
        let foreign = leases.values |> filter(l => l.org == 1)
        markup("fixed={len(foreign)},{len(of_first)},{len(of_second)};")
        markup("helper={join(Firm.names(), ",")};")
        markup("public={adverts[1]?.text ?? "-"};")
        markup("exempt={rates[1] ?? 0},{orgs.len},{len(Firm.my_orgs())},{len(Firm.everywhere())};")
        markup("after={leases.len};")
    }
    page counts(org: Int) [GET "/counts"] {
        markup("fixed={len(bills.values |> filter(b => b.org == 1))},{leases[1]?.name ?? "-"};")
        markup("own={len(bills.values |> filter(b => b.org == org))},{leases[2]?.name ?? "-"};")
    }
    page detail(org: Int, id: Int) [GET "/leases/{id}"] {
        let stored = Firm.lease(id)
        show stored { name }
        button "Edit" Firm.rename(id) from stored
    }
    page blind(org: Int, id: Int) [GET "/blind/{id}"] {
        button "Rename" Firm.rename(id)
        button "Move" Firm.move(id)
        button "Drop" Firm.drop_bill(id)
        button "Raise" Firm.defer(id)
        button "Queue" Firm.queue(id)
        button "Add" Firm.add(org)
    }
    page mixed(org: Int) [GET "/mixed"] {
        let all = leases.values
        let own = leases.values
        table [all_tenants] for l in all { name  button "Edit" Firm.rename(l.id) from l }
        markup("mixed={len(all)},{len(own)},{leases.has(1)};")
    }
    page wide(org: Int) [GET "/wide", all_tenants] { markup("wide={leases.len};") }
}

cell Others [user] {
    page chosen(id: Int) [GET "/chosen/by/lease/{id}"] {
        let org = Firm.lease(id).org
        markup("chosen={leases.len},{leases.has(org)};")
    }
    page home() [GET "/"] { markup("home={leases.len};") }
}"""
HTML = {"accept": "text/html"}
FORM = HTML | {"content-type": "application/x-www-form-urlencoded"}
SHOWN = {
    "/2/reads": [
        "frame=2;",
        "get=-,Lease2;",
        "has=false,true,false,true;",
        "len=1,1,1,1;",
        "sum=200;",
        "fixed=0,0,1;",
        "helper=Lease2;",
        "public=-;",
        "exempt=19,2,2,2;",
        "after=1;",
    ],
    "/2/counts": ["fixed=0,-;", "own=1,Lease2;"],
    "/2/mixed": ["Lease1", "mixed=2,1,false;"],
    "/2/wide": ["wide=2;"],
    "/chosen/by/lease/2": ["chosen=1,true;"],
    "/": ["home=2;"],
}


@pytest.fixture(scope="module")
def spec():
    return compile_program(load_program(SOURCE))


@pytest.fixture(params=["memory", "postgres"])
def as_ann(request, spec):
    """Return a function that runs a scenario with Ann's `send`, in a store with two tenants."""

    async def run(place, scenario):
        node = Twin(spec, place)
        async with node.running():
            assert (await node.send("ann", "POST", "/api/seed")).status == 200
            await scenario(lambda *request: node.send("ann", *request))

    if request.param == "memory":
        yield lambda scenario: trio.run(run, None, scenario)
        return
    with request.getfixturevalue("postgres_server").database() as url:
        yield lambda scenario: trio.run(run, url, scenario)


def test_the_program_has_no_errors():
    assert [x.message for x in diagnostics(SOURCE) if x.code.startswith(("E", "W"))] == []


def test_every_read_stays_in_the_tenant_unless_it_is_exempt(as_ann):
    async def scenario(send):
        for address, texts in SHOWN.items():
            page = (await send("GET", address, "", HTML)).body
            assert [text for text in texts if text not in page] == [], page

    as_ann(scenario)


def test_the_row_of_another_tenant_has_no_page_and_no_form(as_ann):
    async def scenario(send):
        for org, status in ((1, 200), (2, 404)):
            for address in (f"/{org}/leases/1", f"/{org}/leases/1/-/rename"):
                page = await send("GET", address, "", HTML)
                assert (page.status, "Lease1" in page.body) == (status, org == 1)
        for name in ("", "New"):
            page = await send("POST", "/2/leases/1/-/rename", f"name={name}", FORM)
            assert page.status >= 400
            assert "Lease1" not in page.body
        assert (await send("GET", "/api/names")).json == ["Lease1", "Lease2"]

    as_ann(scenario)


def test_a_route_writes_only_in_the_tenant_but_checks_all_rows(as_ann):
    async def scenario(send):
        async def status_of(address, body="name=New"):
            return (await send("POST", address, body, FORM)).status

        assert await status_of("/2/blind/1/-/rename") == 403
        assert await status_of("/2/blind/1/-/drop_bill", "") == 403
        for job in ("defer", "queue"):
            assert await status_of(f"/2/blind/1/-/{job}", "") == 403
            assert await status_of(f"/2/blind/2/-/{job}", "") == 303
        assert await status_of("/2/blind/1/-/add") == 409
        assert (await send("GET", "/2/blind/1/-/add", "", HTML)).status == 403
        assert (await send("GET", "/api/names")).json == ["Lease1", "Lease2"]

        assert await status_of("/2/blind/2/-/rename", "name=Own") == 303
        assert await status_of("/2/blind/1/-/move", "name=Moved") == 303
        assert (await send("GET", "/api/names")).json == ["Moved", "Own"]
        assert await status_of("/2/mixed/-/rename?row_id=1", "name=Listed") == 303
        assert (await send("GET", "/api/names")).json == ["Listed", "Own"]

    as_ann(scenario)
