"""A button shows and stores nothing that its route would refuse, and a lookup follows its key."""

import pytest

from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor, fields_of
from tests.runtime.validation.wire_programs import diagnostics

pytestmark = pytest.mark.slow

STAFF = """
cell type Draft { name: String, salary: Int }
cell type Person { id: Int, ...Draft }
cell Staff {
    memory { people: Map<Int, Person>  hr: Map<String, Bool> }
    on login(name: String) [POST "/login/{name}", public] { sign_in(name, []) }
    on seed() [POST "/seed", public] {
        hr.set("ann", true)
        people.set(1, { id: 1, name: "Bob", salary: 91357 })
    }
    on hire(name: String) [PUT "/hr/{name}", user] { hr.set(name, true) }
    on dismiss(name: String) [DELETE "/hr/{name}", user] { hr.delete(name) }
    on _is_named(person: Person) -> Bool { person.name != "" }
    on _is_user(name: String) -> Bool { name != "" }
    on _save(user: String, id: Int, draft: Draft) {
        require hr.has(user) else 403 "Ask carla@example.com."
        people.set(id, { id, ...draft })
    }
    on edit(req: Request, id: Int, draft: Draft) [PUT "/api/people/{id}", user%s] {
        %s
        people.set(id, { id, ...draft })
    }
    page directory() [GET "/", public] {
        table for p in people { name  button "Edit" edit(p.id) from p }
    }
    page first_person() [GET "/first", public] {
        let p = people[1] ?? fail(404, "Nobody works here.")
        form "Save" edit(p.id) from p
    }
}"""
REQUIRE = 'require hr.has(req.user) else 403 "Ask carla@example.com."'
OPTIONS = {
    "plain": ("", REQUIRE),
    "if": ("", 'if !hr.has(req.user) { fail(403, "Ask carla@example.com.") }'),
    "later": ("", f'require trim(draft.name) != "" else 422 "Enter a name."  {REQUIRE}'),
    "narrowed": (
        "",
        f"""let old = people[id]
        require old != () && draft.salary > 0 else 422 "No."
        require _is_named(old) && _is_user(req.user) else 409 "Nameless."
        require _is_user(req.user) else 403 "Who?"
        {REQUIRE}""",
    ),
    "response": ("", 'if !hr.has(req.user) { return response(403, "Ask carla@example.com.") }'),
    "else": (
        "",
        'if hr.has(req.user) { hr.set("edited", true) } else { fail(403, "carla@example.com") }',
    ),
    "early return": ("", f'if draft.salary < 1 {{ return response(422, "No.") }}  {REQUIRE}'),
    "assignment": ("", f"let key = 9  key += draft.salary  {REQUIRE}  people.delete(key)"),
    "flag": (
        "",
        'let ok = false  if hr.has(req.user) { ok = true }  require ok else "carla@example.com"',
    ),
    "match": (
        "",
        'match hr.has(req.user) { true -> people.delete(9)  _ -> fail(403, "carla@example.com") }',
    ),
    "helper": ("", "people.delete(9)  _save(req.user, id, draft)"),
    "message": ("", 'require hr.has(req.user) else 403 "{draft.name} is for carla@example.com."'),
    "both": ("", 'require draft.salary > 0 && hr.has(req.user) else 403 "carla@example.com"'),
    "merged": (
        "",
        """let old = people[id] ?? fail(404, "Nobody.")
        old = { ...old, ...draft }
        require old.id > 0 && hr.has("{req.user}") || old.id < 0 else 403 "carla@example.com"
        people.set(id, old)""",
    ),
    "unused": (
        "",
        f"""let old = people[id]
        if old == () {{ fail(404, "No {{draft.name}}.") }}
        let next = 1
        if old.id > 1 {{ next = 2 }}
        {REQUIRE}
        people.delete(next + 8)""",
    ),
    "after a write": ("", f"people.set(id, {{ id, ...draft }})  {REQUIRE}"),
    "limited": (', rate_limit(99, "1h", user)', REQUIRE),
    "exempt": (", bypass_policies", REQUIRE),
}
FORM = "/-/edit?row_id=1"


def visitor_of(served, name=None):
    visitor = Visitor(served)
    if name:
        visitor.api("POST", f"/login/{name}")
    return visitor


@pytest.fixture(scope="module", params=OPTIONS)
def staff(request):
    source = STAFF % OPTIONS[request.param]
    assert [x.message for x in diagnostics(source) if x.code in ("A371", "A370", "A512")] == []
    served = Served(source)
    visitor_of(served).api("POST", "/seed")
    return request.param, served


@pytest.mark.parametrize("address", [FORM, "/first"])
def test_a_filled_form_is_only_for_those_who_pass_the_opening_checks(staff, address):
    _, served = staff
    assert "91357" in visitor_of(served, "ann").get(address).source
    for name in ("eve", None):
        assert "91357" not in visitor_of(served, name).get(address).source


def test_a_conflict_shows_a_refused_caller_no_stored_value(staff):
    _, served = staff
    ann, joe = visitor_of(served, "ann"), visitor_of(served, "joe")
    ann.api("PUT", "/hr/joe")
    fields = fields_of(joe.get(FORM).document.select_one("main form"))
    ann.api("DELETE", "/hr/joe")
    ann.api("PUT", "/api/people/1", {"name": "Robert", "salary": 91357})
    shown = joe.post(FORM, fields | {"name": ["Rob"]})
    ann.api("POST", "/seed")
    assert shown.status == 403
    assert "Robert" not in shown.source


@pytest.mark.parametrize("address", ["/", "/first", FORM])
def test_a_message_is_only_for_those_whom_the_route_admits(staff, address):
    kind, served = staff
    assert "carla@" not in visitor_of(served).get(address).source
    assert ("carla@" in visitor_of(served, "eve").get(address).source) == (kind in ("plain", "if"))


CART = """
cell type Line { id: Int, qty: Int [ge(1)] }
cell type Order { lines: List<Line> }
cell type Wish { variants { Wanted { line: Line } } }
cell Shop [public] {
    memory { cart: Map<Int, Line>  ordered: Map<Int, Int> }
    on add(line: Line) [POST "/api/cart"] { cart.set(line.id, line) }
    on one(line: Line) [POST "/api/one"] { ordered.set(line.id, line.qty) }
    on many(lines: List<Line>) [POST "/api/many"] { for line in lines { one(line) } }
    on whole(order: Order) [POST "/api/whole"] { many(order.lines) }
    on counted(id: Int, qty: Int [ge(1)]) [POST "/api/counted"] { ordered.set(id, qty) }
    on listed(qtys: List<Int [ge(1)]>) [POST "/api/listed"] { ordered.set(0, sum(qtys)) }
    on keyed(lines: Map<String, Line>) [POST "/api/keyed"] { many(lines.values) }
    on maybe(line: Line?) [POST "/api/maybe"] { if line != () { one(line) } }
    on wished(wish: Wish) [POST "/api/wished"] { match wish { Wanted { line } -> one(line) } }
    on patched(change: Patch<Line>) [PATCH "/api/patched"] { ordered.set(0, change.qty ?? 0) }
    on total() [GET "/api/total"] { sum(ordered.values) }
    on _fewer(line: Line) -> Line { { ...line, qty: line.qty - 2 } }
    page list() [GET "/"] { table for l in cart { id  button "Order" %s } }
}"""


@pytest.mark.parametrize(
    "call",
    [
        "one({ ...l, qty: l.qty - 2 })",
        "one(_fewer(l))",
        "counted(l.id, l.qty - 2)",
        "listed([l.qty - 2])",
        "keyed({ a: _fewer(l) })",
        "maybe(_fewer(l))",
        "wished(Wanted { line: _fewer(l) })",
        "patched({ qty: l.qty - 2 })",
        "many([l] |> map(x => _fewer(x)))",
        "whole({ lines: [_fewer(l)] })",
    ],
)
def test_computed_arguments_are_validated_as_the_route_does(call):
    visitor = Visitor(Served(CART % call))
    visitor.api("POST", "/api/cart", {"id": 1, "qty": 1})
    visitor.api("POST", "/api/cart", {"id": 2, "qty": 5})
    statuses = [visitor.get("/").press("Order", row).status for row in ("1", "2")]
    assert statuses == [422, 200]
    assert visitor.api("GET", "/api/total").json == {"result": 3}


PAYROLL = """
cell type Pay { salary: Int }
cell Payroll [user] {
    memory { pay: Map<Int, Pay>  hr: Map<String, Bool> }
    on login(name: String) [POST "/login/{name}", public] {
        hr.set("ann", true)
        pay.set(1, { salary: 91357 })
        sign_in(name, [])
    }
    on pay_page(id: Int, error: Map) { markup("Now {pay[id]?.salary ?? 0}. {error.message}") }
    on _check(user: String) { require hr.has(user) else "Only HR." }

    on first(req: Request, id: Int, form: Form<Pay>) [POST "/first/{id}", rejected_to(pay_page)] {
        _check(req.user)
        pay.set(id, form?)
    }
    on second(req: Request, id: Int, form: Form<Pay>) [POST "/second/{id}", rejected_to(pay_page)] {
        let entered = form?
        require entered.salary > 0 else 422 "Too low."
        _check(req.user)
        pay.set(id, entered)
    }
    on plain(req: Request, id: Int, salary: Int) [POST "/plain/{id}", rejected_to(pay_page)] {
        require salary > 0 else 422 "Too low."
        if !hr.has(req.user) { return response(403, "Only HR.") }
        pay.set(id, { salary })
    }
    on _store(user: String, id: Int, entered: Pay) {
        _check(user)
        pay.set(id, entered)
    }
    on inner(req: Request, id: Int, form: Form<Pay>) [POST "/inner/{id}", rejected_to(pay_page)] {
        let row = pay[id] ?? fail(404, "Nobody.")
        let entered = form?
        row = { salary: max(row.salary, entered.salary) }
        _store(req.user, id, row)
    }
    on limited(req: Request, id: Int, form: Form<Pay>)
        [POST "/limited/{id}", rate_limit(1, "1h", user), rejected_to(pay_page)]
    {
        _check(req.user)
        pay.set(id, form?)
    }
}"""


@pytest.fixture(scope="module")
def payroll():
    assert diagnostics(PAYROLL) == []
    return Served(PAYROLL)


@pytest.mark.parametrize("route", ["first", "second", "plain", "inner"])
def test_rejected_to_shows_a_refused_caller_nothing(payroll, route):
    ann, eve = visitor_of(payroll, "ann"), visitor_of(payroll, "eve")
    assert "Now 91357." in ann.post(f"/{route}/1", {"salary": "much"}).source
    for salary in ("much", "-1", "5"):
        shown = eve.post(f"/{route}/1", {"salary": salary})
        assert shown.status >= 400
        assert "91357" not in shown.source


def test_its_route_cannot_check_access_by_a_helper_that_writes():
    check = (
        "on _seen(user: String) -> Bool { pay.delete(9)  hr.has(user) }  on _check(user: String)"
    )
    source = PAYROLL.replace("on _check(user: String)", check)
    errors = diagnostics(source.replace("require hr.has(user)", "require _seen(user)"))
    assert {x.code for x in errors} == {"E630"}


ENROLMENT = """
cell type Draft { nick: String }
cell type Member { owner: String, ...Draft }
cell Club [user] {
    memory { members: Map<(Int, String), Member> }
    on login(name: String) [POST "/login/{name}", public] { sign_in(name) }
    on is_member(org: Int, user: String) -> Bool { members.has((org, user)) }
    policy "for members" [read] for (key, m) in members { is_member(key[0], caller.user) }
    policy "join" [write] for (key, m) in members { key[1] == caller.user }
    on again(req: Request) { markup("Again, {members[(1, req.user)]?.nick ?? "stranger"}.") }
    on enrol(req: Request, org: Int, form: Form<Draft>) [POST "/{org}/join", rejected_to(again)] {
        require !is_member(org, req.user) else 409 "You are a member already."
        let draft = form?
        members.set((org, req.user), { owner: req.user, ...draft })
    }
    on rename(req: Request, name: String, form: Form<Draft>)
        [POST "/of/1/{name}", rejected_to(again)]
    {
        let old = members[(1, name)] ?? fail(404, "Nobody.")
        let draft = form?
        let row = { ...old, ...draft }
        require row.owner == req.user else 403 "Not yours."
        members.set((1, name), row)
    }
}"""


def test_its_checks_are_no_call_of_their_own_and_follow_the_fields_of_a_form():
    served = Served(ENROLMENT)
    ann, eve = visitor_of(served, "ann"), visitor_of(served, "eve")
    for visitor in (ann, eve):
        visitor.post("/1/join", {"nick": "N"})
    assert ["Again" in x.post("/of/1/ann", {"other": "x"}).source for x in (ann, eve)] == [
        True,
        False,
    ]


def test_nor_does_it_after_a_rate_limit(payroll):
    eve = visitor_of(payroll, "eve")
    pages = [eve.post("/limited/1", {"salary": "5"}) for _ in range(2)]
    assert [(x.status, "91357" in x.source) for x in pages] == [(409, False), (429, False)]


DESK = """
cell type Agent { id: Int, name: String }
cell type Task { title: String [min_length(1)], agent: Int }
cell Desk {
    memory { agents: Map<Int, Agent>  tasks: Map<Int, Task> }
    on login(name: String) [POST "/login/{name}", public] {
        agents.set(1, { id: 1, name: "Smith" })
        sign_in(name, [])
    }
    on add(req: Request, task: Task) [POST "/api/tasks", user, status(201)] {
        require req.user == "ann" else 403 "Only Ann."
        tasks.set(next_id(), task)
    }
    lookup agent [scan] for a in agents { a.name }
    page home() [GET "/", public] { form "Create" add() }
}"""


@pytest.fixture(scope="module")
def desk():
    return Served(DESK)


def test_a_refused_caller_gets_no_choices_even_by_sending_an_invalid_form(desk):
    for name, is_shown in (("ann", True), ("eve", False), (None, False)):
        visitor = visitor_of(desk, name)
        pages = visitor.get("/"), visitor.get("/-/add"), visitor.post("/-/add", {"agent": "1"})
        assert ["Smith" in page.source for page in pages] == [is_shown] * 3


def test_a_form_in_place_keeps_its_buttons_after_a_rejection(desk):
    page = visitor_of(desk, "ann").get("/")
    rejected = page.press("Create")
    assert rejected.status == 422
    assert rejected.texts("form a, form button") == page.texts("form a, form button") == ["Create"]


GARAGE = """
cell type Person { id: Int, name: String }
cell type Profile { id: Int, nickname: String }
cell type Car { id: Int, owner: Int }
cell type TaskDraft { owner: Int }
cell type Task { id: Int, ...TaskDraft }
cell Garage [public] {
    memory {
        customers: Map<Int, Person>  mechanics: Map<Int, Person>
        profiles: Map<Int, Profile> [references(_key -> mechanics)]
        cars: Map<Int, Car> [references(owner -> customers)]
        tasks: Map<Int, Task> [references(owner -> mechanics)]
    }
    on seed() [POST "/seed"] {
        customers.set(1, { id: 1, name: "Carla" })
        mechanics.set(1, { id: 1, name: "Max" })
        profiles.set(1, { id: 1, nickname: "Max" })
        cars.set(1, { id: 1, owner: 1 })
        tasks.set(1, { id: 1, owner: 1 })
    }
    on add(draft: TaskDraft) [POST "/api/tasks"] { tasks.set(2, { id: 2, ...draft }) }
    lookup owner [search(name)] for c in customers { c.name }
    %s
    page car_list() [GET "/cars"] { table for c in cars { owner } }
    page task_list() [GET "/tasks"] { %s }
}"""
USES = [
    "table for t in tasks { owner }",
    "table [filter(owner)] for t in tasks { id }",
    'show tasks[1] ?? fail(404, "No task.") { owner }',
    'form "Add" add()',
]


@pytest.mark.parametrize("use", USES)
def test_a_lookup_that_contradicts_the_foreign_key_is_an_error(use):
    (error,) = diagnostics(GARAGE % ("", use))
    assert "'owner' also refers to 'mechanics'" in error.message


@pytest.mark.parametrize(
    ("use", "rows"),
    [
        *((use, "for m in mechanics { m.name }") for use in USES),
        (USES[0], "for p in profiles { p.nickname }"),
    ],
)
def test_the_foreign_key_chooses_among_the_lookups_of_a_name(use, rows):
    visitor = Visitor(Served(GARAGE % (f"lookup owner [scan] {rows}", use)))
    visitor.api("POST", "/seed")
    cars, tasks = visitor.get("/cars").source, visitor.get("/tasks").source
    assert ("Carla" in cars, "Max" in cars) == (True, False)
    assert ("Carla" in tasks, "Max" in tasks) == (False, True)
