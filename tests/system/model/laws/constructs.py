"""The constructs that generated services combine. Each adds its parts to a `ServiceProgram`."""

import json
from copy import copy
from dataclasses import replace
from urllib.parse import urlencode

from somart.core.values import text
from somart.core.values.form_fields import form_fields
from tests.system.model.features import FEATURES, TYPED_FEATURES
from tests.system.model.features.base import KEYS
from tests.system.model.laws.service_program import MAIN_CELL, USERS, Call, Field, ServiceProgram
from tests.system.model.laws.value_types import KEY_TYPES, TYPES, tuple_of
from tests.system.model.model_backends import BACKENDS
from tests.system.model.program_generator import PARAMETERS

CONSTRUCTS = {}
"""Each construct and the share of programs that have it, by name, in the order of application."""
DRAWN_IDS = "tickets"
"""The slot whose keys come from `next_id()`, which may skip numbers."""
PROTECTED_SLOTS = {"items", "teams", "seats", "chores", "tallies"}
OWNERS = "row.owner == caller.user"
REQUEST = {"req": "Request"}
EXISTING = '(items[$key] ?? fail(404, "no such item"))'


def construct(share=0.4):
    def register(add):
        CONSTRUCTS[add.__name__] = add, share

    return register


def generate_service(seed):
    """Return the `ServiceProgram` of a seed."""
    program = ServiceProgram(seed)
    for name, (add, share) in CONSTRUCTS.items():
        if program.rng.random() < share:
            program.traits.add(name)
            add(program, program.rng)
    if "policies" in program.traits:
        _open_other_slots(program)
    if program.pending:
        access = "public, scan" + (", bypass_policies" if "policies" in program.traits else "")
        program.add_route("GET pending", {}, " || ".join(program.pending), access=access, weight=0)
    return program


def _open_other_slots(program):
    for cell in program.cells.values():
        for name in cell.slots.keys() - PROTECTED_SLOTS:
            cell.slots[name][1].append("public")


def _per_user(program, *others, has_each=False):
    """Return the annotations of a handler whose writes depend on the items that it sees."""
    # An `each` over private rows is plainly meant for the caller's own.
    is_plain = program.item_readers == "true" or (has_each and program.item_readers == OWNERS)
    return list(others) if is_plain else [*others, "per_user"]


def _audience(program, rng):
    """Return the audience that a program with policies needs, as a list of options."""
    choices = [["caller"], ["public"], ["caller"], ["row items[$key]"], ["row items[$key]"]]
    return rng.choice(choices) if "policies" in program.traits else []


def _options(options):
    return f"[{', '.join(options)}]" if options else ""


def _map_of(key, value_type):
    return f"Map<{tuple_of(list(key.values()))}, {value_type}>"


def _ordered_field(program):
    """Return a field that can be compared and sorted."""
    fields = [field for field in program.fields if TYPES[field.type].is_ordered]
    return program.rng.choice(fields or [Field("edits", "Int")])


@construct(share=1)
def routes(program, rng):
    program.declarations.append("cell type Item { owner: String, edits: Int, ...Draft }")
    program.add_slot("items", _map_of(program.key, "Item"))
    program.add_route(
        "PUT save -> Item",
        {**REQUEST, **program.key, "draft": "Draft"},
        f"items.set(«$key», «{{ owner: «req.user», edits: 0, ...draft }}»)\nreturn {EXISTING}",
        weight=4,
    )
    program.add_route(
        "PATCH edit",
        {**program.key, "change": "Patch<Draft>"},
        f"""let old = «{EXISTING}»
        items.set($key, {{ ...old, ...«change», edits: old.edits + 1 }})
        return «{EXISTING}»""",
        weight=3,
    )
    program.add_route("POST discard", program.key, "items.delete(«$key»)")
    program.add_route("GET everything", {}, "return [«items.keys», «items.values», «items.len»]")


@construct()
def narrow_results(program, rng):
    program.declarations.append(f"cell type Summary {{ {rng.choice(program.fields).source()} }}")
    cell = rng.choice([MAIN_CELL, "Front"])
    program.add_route("GET summary -> Summary", program.key, f"return «{EXISTING}»", cell=cell)
    program.add_route("GET summaries -> List<Summary>", {}, "«items.values |> take(3)»", cell=cell)


@construct()
def typed_slots(program, rng):
    """A slot whose values need not be records, with a key type of its own."""
    key, value = program.draw_key("at"), program.draw_type()
    versioned = "versioned" if len(key) == 1 else "versioned(90d)"
    properties = rng.choice([[], [versioned], ["immutable"], ["ttl(1d)"]])
    program.add_slot("extras", _map_of(key, value), *properties, cell="Extras")
    at = tuple_of(list(key))
    body = f"let same = «extras[{at}]» == value\nextras.set({at}, «value»)\nsame"
    if value == "Any":  # `==` fails for unrelated types
        body = f"extras.set({at}, «value»)"
    program.add_route("PUT set_extra", {**key, "value": value}, body, cell="Extras")
    body = 'return [extras.keys, «extras.values», extras.values |> map(x => "{type_of(x)} {x}")]'
    program.add_route("GET all_extras", {}, body, cell="Extras")
    if properties == [versioned]:
        program.excluded_laws.add("export_import")  # an export has no history
        body = f"«extras.history({at})» |> map(change => [change.action, change.old, change.new])"
        program.add_route("GET extra_history", key, body, cell="Extras")


@construct()
def list_slots(program, rng):
    value = "Draft" if rng.random() < 0.3 else program.draw_type()
    cell = rng.choice([MAIN_CELL, "Audit"])
    program.add_slot("ledger", f"List<{value}>", cell=cell)
    body = 'ledger.append(«value»)\nrequire «items.has($key)» else 409 "rolled back"\nledger.len'
    program.add_route("POST note", {**program.key, "value": value}, body, cell=cell, weight=5)
    reads = ["«ledger.list»", "«ledger.values»", "««ledger» |> reverse() |> take(2)»"]
    if value == "Draft" and TYPES[program.fields[0].type].is_ordered:
        reads.append('««ledger.values» |> sort_by("f0") |> take(2)»')
    if value in TYPES and TYPES[value].is_number:
        reads.append("««ledger.values» |> sum()»")
    program.add_route("GET notes", {}, f"return [{', '.join(reads)}]", cell=cell)


@construct(share=0.7)
def queries(program, rng):
    for number in range(3):
        tested, order = _ordered_field(program), _ordered_field(program)
        condition = f"r.{tested.name} {rng.choice(['==', '!=', '<', '>='])} «bound»"
        if tested.presence == "optional":
            condition = f"r.{tested.name} {rng.choice(['!= () &&', '== () ||'])} {condition}"
        name = f'"{order.name}"'
        if number == 1:  # a name that is computed at run time
            name = f'if to_string(bound) == "edits" {{ "edits" }} else {{ {name} }}'
        endings = [
            f'sort_by("{order.name}", "{rng.choice(["asc", "desc"])}") |> take(2)',
            f"sort_by({name}) |> drop(1) |> first()",
            f"{rng.choice(['min_by', 'max_by', 'distinct'])}({name})",
            f'agg("{order.name}", "count")',
            rng.choice(["len()", "last()", "any(r => r.edits > 0)"]),
        ]
        if TYPES[order.type].is_number and order.presence != "optional":
            endings.append(f'sum_by("{order.name}")')
        body = f"return [«««items.values» |> filter(r => {condition})» |> {rng.choice(endings)}»]"
        method = "POST" if tested.type == "Bytes" else "GET"
        program.add_route(f"{method} query{number}", {"bound": tested.type}, body, weight=2)


@construct(share=0.3)
def cursors(program, rng):
    """Keyset pagination and membership tests over two fields, which may be optional."""
    first, second = _ordered_field(program), _ordered_field(program)
    conditions = [
        f"(r.{first.name}, r.{second.name}) {rng.choice('<>')} «(low, high)»",
        f"contains(«[low]», r.{first.name}) || r.{second.name} == high",
        f"(r.{first.name} ?? low) >= low",
    ]
    ending = f'sort_by("{first.name}", "{second.name}") |> take(«2»)'
    body = f"««items.values |> filter(r => {rng.choice(conditions)})» |> {ending}»"
    program.add_route("POST resume", {"low": first.type, "high": second.type}, body, weight=3)


@construct(share=0.3)
def bulk_writes(program, rng):
    """A loop that writes the rows of a query, and a query that must see those writes."""
    rows = "««items.values» |> filter(r => r.edits > 0)»"
    body = f"""let before = {rows}
        {rng.choice(["for", "each 2"])} at in ««items.keys» |> take(3)» {{
        let row = items[at] ?? fail(409, "deleted meanwhile")
        items.set(at, {{ ...row, edits: 1 - min(row.edits, 1) }})
        }}
        return [len(before), «{rows} |> len()»]"""
    program.add_route("POST toggle", {}, body, weight=2)


@construct(share=0.3)
def conversions(program, rng):
    """Expressions that are converted to a declared type, or that become a special response."""
    program.declarations.append("const RATE = 3")
    results = [
        ("Decimal", "«if «count» > 0 { price } else { 0 }» / «RATE»"),
        ("Decimal", "««[price, count]» |> sum()» * «2»"),
        ("List<Float>", "«[«count», «RATE / 2»]»"),
        ("List<Decimal>", "«[«count», «price»]»"),
        ("Address", '«{ city: «"{price}"» }»'),
        ("Address", '«response(201, «{ city: "x", secret: count }»)»'),
        ("Shape", "«Circle(«count»)»"),
        ("Map<Level, Decimal>", '«{ "VeryHigh": «count» }»'),
        ("Level?", "«match «count» { 0 -> Low  _ -> () }»"),
        ("String", "«to_json(«[«VeryHigh», «Circle(price)»]»)»"),
        ("String?", "«try { idiv(RATE, count) }».error"),
    ]
    for number, (result, body) in enumerate(rng.sample(results, 3)):
        parameters = {"count": "Int", "price": "Decimal"}
        program.add_route(f"GET convert{number} -> {result}", parameters, f"return {body}")


@construct(share=0.25)
def signals(program, rng):
    """A signal and a call that reach another cell, in the sender's transaction."""
    program.add_slot("heard", "List<Draft>", cell="Listener")
    program.add_section("on announced(draft: Draft) { heard.append(draft) }", cell="Listener")
    program.add_section("on recall() { heard.list }", cell="Listener")
    body = 'emit announced(«draft») [to "drafts", public]\n«Listener.recall()»'
    program.add_route("POST announce", {"draft": "Draft"}, body, weight=2)


@construct()
def key_ranges(program, rng):
    conditions = ["k > «$key»", "k <= «$key»"]
    conditions += ["k[0] == «key0»", "k[1] >= «key1»"] if len(program.key) > 1 else []
    ending = rng.choice(["take(2)", "reverse() |> take(2)", "len()"])
    body = f"««items.keys» |> filter(k => {rng.choice(conditions)})» |> {ending}"
    program.add_route("GET page", program.key, body, weight=2)


@construct()
def drawn_ids(program, rng):
    program.add_slot(DRAWN_IDS, "Map<Int, Draft>")
    body = f"{DRAWN_IDS}.set(next_id(), «draft»)\n«{DRAWN_IDS}.values»"
    program.add_route("POST open_ticket", {"draft": "Draft"}, body, weight=4)


@construct()
def policies(program, rng):
    readers = rng.choice(["true", OWNERS, 'row.edits > 0 || row.owner == "ann"'])
    program.item_readers = readers
    for route in program.routes:
        if route.name == "toggle":
            has_each = "each 2" in route.body
            route.access = ", ".join(_per_user(program, route.access, has_each=has_each))
    program.add_section(f"""policy "readers" [read] for row in items {{ {readers} }}
        policy "owners write" [write] for row in items {{ row.owner == caller.user }}""")


@construct(share=0.5)
def states(program, rng):
    """A machine whose entities are the items, or the first components of their keys."""
    access = ""
    if "policies" in program.traits:
        access = "[rows(items)]" if len(program.key) == 1 else "[public]"
    program.add_slot("closings", "List<String>")
    program.add_section(f"""state review {access} {{
        initial: fresh
        fresh -> open
        open -> closed {{ effect {{ closings.append("{{_id}}") }} }}
        closed -> open {{ guard {{ closings.len < 3 }} }}
        }}""")
    program.samples["target"] = ["open", "open", "closed"]
    body = 'require items.has($key) else 404 "no such item"\ntransition(«key0», target)'
    program.add_route("POST advance", {**program.key, "target": "String"}, body, weight=5)
    body = "return [«get_status(key0)», valid_transitions(key0), closings.list]"
    program.add_route("GET state_of", program.key, body)


@construct()
def timeouts(program, rng):
    program.add_slot("holds", "Map<String, Draft>", cell="Holds")
    program.add_slot("lapses", "List<Draft>", cell="Holds")
    machine = """state hold {\ninitial: free\nfree -> held -> lapsed\nlapsed -> held\n}
        after 20ms in held {
        transition(_id, "lapsed")
        lapses.append(holds[_id] ?? fail(500, "the hold is lost"))
        }
        on is_holding() { holds.keys |> any(id => get_status(id) == "held") }"""
    program.add_section(machine, cell="Holds")
    program.pending.append("Holds.is_holding()")
    body = 'holds.set(id, «draft»)\ntransition(id, "held")'
    program.add_route(
        "POST reserve", {"id": "String", "draft": "Draft"}, body, cell="Holds", weight=2
    )
    program.add_route("GET all_lapses", {}, "lapses.list", cell="Holds")


@construct()
def jobs(program, rng):
    """A job that carries typed arguments and its caller through the outbox, to an event."""
    value = program.draw_type()
    program.add_slot("queued", _map_of(program.key, "Bool"))
    program.add_slot("receipts", "List<Receipt>")
    program.declarations.append(
        f"cell type Receipt {{ value: {value}, text: String, item: Item? }}"
    )
    channels = 'to «["inbox:ann", "inbox:{type_of(value)}"]»'
    program.add_section(f"""on deliver($params, value: {value}) {_options(_per_user(program))} {{
        receipts.append({{ value, text: "{{type_of(value)}} {{value}}", item: items[$key] }})
        queued.delete($key)
        publish("delivered", value) {_options([channels, *_audience(program, rng)])}
        }}""")
    program.add_route("GET deliveries", REQUEST, 'sse("inbox:{req.user}")', weight=0)
    program.pending.append("queued.len > 0")
    delay = _options(rng.choice([[], ["in 20ms"]]) + _audience(program, rng))
    body = f"queued.set($key, true)\nlater deliver($args, «value») {delay}\nreturn true"
    program.add_route("POST send", {**program.key, "value": value}, body, weight=2)
    program.add_route("GET all_receipts", {}, "receipts.list")


@construct(share=0.5)
def round_trips(program, rng):
    """Every value equals its round trip through JSON, a slot, a job and Python.

    A difference gives status 500, which fails a trial even if both of its runs have it.
    """
    value = program.draw_type()
    program.declarations.append(
        f"cell type Parcel [camel_case] {{ sent_value: {value}, item: Item?,"
        " card: Card = {}, note: String? }"
    )
    program.traits.add("type Card")
    program.add_slot("parcels", "Map<String, Parcel>")
    program.add_section("""on via_python(parcel: Parcel) -> Parcel [python("copy:deepcopy"), pure]
        on via_job(parcel: Parcel) { parcels.set("received", parcel) }
        on is_on_its_way() {
        let (sent, received) = (parcels["sent"], parcels["received"])
        require received == () || received == sent else 500 "a job has changed the value"
        sent != () && received == ()
        }""")
    program.pending.append("is_on_its_way()")
    body = """let parcel: Parcel = { item: items[$key], sent_value: «value» }
        parcels.delete("sent")
        parcels.set("sent", parcel)
        parcels.delete("received")
        later via_job(parcel)
        let trips = [from_json(to_json(parcel), Parcel), parcels["sent"], via_python(parcel)]
        require trips |> all(trip => trip == parcel) else 500 "{parcel} came back as {trips}"
        require len(distinct(trips)) == 1 else 500 "distinct tells apart {trips}"
        parcel"""
    options = {"access": ", ".join(_per_user(program, "user")), "weight": 4}
    program.add_route("POST round_trip", {**program.key, "value": value}, body, **options)


@construct(share=0.3)
def declared_sources(program, rng):
    """A query record, a header and a cookie, in a route whose path has a suffix or a remainder."""
    field = _ordered_field(program)
    program.declarations.append(f"cell type Filter [camel_case] {{ exact_value: {field.type}? }}")
    path = rng.choice(["{name}.json", "{...name}"])
    program.add_section(
        f"""on filtered(name: String, by: Filter, key: String? [header("X-API-Key")],
        rank: Rank [cookie] = First) [GET "/filtered/{path}", user] {{
        let rows = items.values |> filter(r => r.{field.name} == by.exact_value)
        return {{ name, by, rank, rows, has_key: key != () }}
        }}"""
    )
    for value in program.samples[field.type]:
        query = urlencode({"exactValue": value})
        program.last_calls.append(Call("GET", f"/filtered/a.json?{query}", None, USERS[0]))


@construct(share=0.2)
def waiting_jobs(program, rng):
    program.add_section("on remind($params) { items.delete($key) }")
    status = 'job_status("remind {key0}")?.state'
    options = _options(["in 1d", 'unique "remind {key0}"', *_audience(program, rng)])
    body = f"later remind($args) {options}\n«{status}»"
    program.add_route("POST schedule", program.key, body, weight=2)
    program.add_route("POST unschedule", program.key, f"cancel remind($args)\n«{status}»")
    program.add_route("GET scheduled", program.key, f"«{status}»", weight=2)


@construct(share=0.3)
def rules(program, rng):
    name = rng.choice(program.fields).name
    conditions = [
        "for row in items { row.edits < 2 }",
        "items.len <= 2",
        f"for old -> new in items where old != () && new != () {{ new.{name} == old.{name} }}",
        f"for a in items, b in items where b.{name} == a.{name} {{ a.owner == b.owner }}",
    ]
    program.add_section(f'rule "items are valid" [enforced] {rng.choice(conditions)}')


@construct(share=0.25)
def unique(program, rng):
    program.add_property("items", f"unique({_ordered_field(program).name})")


@construct(share=0.3)
def foreign_keys(program, rng):
    (key,) = rng.choice([parts for parts in KEY_TYPES if len(parts) == 1])
    program.traits.add(f"key {key}")
    program.fields.append(Field("parent", key, "optional"))
    program.add_slot("parents", f"Map<{key}, Bool>")
    # The copy leaves the later draws as they are, on which the seeds of reverted fixes depend.
    action = rng.choice([False, True]) * copy(rng).choice([", cascade", ", set_null"])
    program.add_property("items", f"references(parent -> parents{action})")
    if action:
        sections = program.cells[MAIN_CELL].sections
        sections[:] = (
            x.replace('write" [write]', 'write" [write, except_cascade]') for x in sections
        )
    program.add_route("PUT add_parent", {"id": key}, "parents.set(«id», true)")
    program.add_route("POST drop_parent", {"id": key}, "parents.delete(«id»)", weight=2)


@construct(share=0.3)
def model_features(program, rng):
    """A feature of the reference model, with a route for each of its operations."""
    backend = replace(BACKENDS["raft-1"], timed=False, local_memory=False)
    kinds = [kind for kind in FEATURES + TYPED_FEATURES if backend.supports(kind)]
    feature = rng.choice([kind for kind in kinds if not kind.handlers])("model", rng, backend)
    if not feature.commutes:
        program.excluded_laws.add("weak_scale")
    if getattr(feature, "evicts", False):
        program.excluded_laws.add("export_import")  # an export has no order of insertion
    program.samples |= {"n": range(20), "k": KEYS[:3], "v": range(1, 8)}
    opening = "[public, persistent" if "policies" in program.traits else "[persistent"
    declarations = feature.declarations(None).replace("[persistent", opening)
    program.add_section(declarations.replace("$", "model"), cell="Model")
    program.declarations += filter(None, [feature.other_cells().replace("[persistent", opening)])
    for name, operation in feature.operations().items():
        body = operation.source.replace("$", "model")
        if operation.may_fail:
            program.add_section(f"on _{name}({PARAMETERS}) {{\n{body}\n}}", cell="Model")
            body = (
                f"let outcome = try {{ _{name}(n, k, v) }}\nreturn [outcome.value, outcome.error]"
            )
        program.add_route(
            f"{'POST' if operation.writes else 'GET'} model_{name}",
            {"n": "Int", "k": "String", "v": "Int"},
            body,
            cell="Model",
            weight=1 + operation.writes,
        )


@construct(share=0.35)
def generics(program, rng):
    """Aliases, generic handlers and the shorthands of calls, over a value of any type."""
    value = program.draw_type()
    program.declarations += [
        f"type Entry = {value}",
        "cell type Batch<T> { all: List<T>, end: T? }",
    ]
    source = """on batch<T>(rows: List<T>, size: Int = 3, more: List<T> = []) -> Batch<T> {
        let all = [...more, ...rows] |> take(size)
        return { all, end: match len(all) { 0 -> (), _ -> last(all) } }
        }"""
    program.add_section(source, cell="Batches")
    body = "«Batches.batch(«[value]», more: «[value]»)»"
    program.add_route("POST doubled -> Batch<Entry>", {"value": value}, body)
    body = """let page = «batch(size: 2, rows: «items.values»)»
        return [page, "{join(page.all |> map(row => row.owner), ", ")}"]"""
    program.add_route("GET batched", {}, body)


@construct(share=0.35)
def failures(program, rng):
    """A guarded cell with a private slot, whose route catches or passes on a failure."""
    program.add_slot("attempts", "List<Int>", "private", cell="Guarded")
    program.cells["Guarded"].options = "[user]"
    head = f"on _item($params) -> Item {_options(_per_user(program))}"
    source = f"{head} {{\nattempts.append(0)\nreturn {EXISTING}\n}}"
    program.add_section(source, cell="Guarded")
    body = """let outcome = try { _item($args) }
        attempts.append(outcome.status)
        response(201, outcome?)"""
    options = {"cell": "Guarded", "access": "scan", "weight": 2}
    program.add_route("POST passed -> Response<Draft>", program.key, body, **options)
    program.add_section("on _draft($params) -> Draft { passed($args).body }", cell="Guarded")
    body = "let outcome = try { _draft($args) }\nreturn [outcome.reason, «attempts.list»]"
    program.add_route("POST caught", program.key, body, **options)


MISTAKES = {
    "anonymous user": ("GET flawed", "«lowercase(«req.user»)»"),
    "unknown field": ("GET flawed", "««items.values» |> map(r => r.ownr)»"),
    "untested optional": ("GET flawed", "«(items.values |> first())».owner"),
    "wrong result": ("GET flawed -> Int", "«items.values |> take(1)»"),
    "wrong operand": ("GET flawed", "«items.len» - «req.path»"),
    "undefined name": ("GET flawed", "«itemz.len» + 1"),
}
"""The signature and the body of routes that `soma check` must reject."""


def add_mistake(program, name):
    """Add a route with one of the `MISTAKES`, and a test that calls it."""
    signature, body = MISTAKES[name]
    program.add_route(signature, REQUEST, body, access="public")
    program.declarations.append(
        'test "flawed" {\nlet result = flawed()\nassert result == result\n}'
    )


@construct()
def reports(program, rng):
    """Folds, indexes on expressions, and one order in both directions."""
    key, measure = _ordered_field(program), _ordered_field(program)
    function = rng.choice(["sum", "avg"] if TYPES[measure.type].is_number else ["min", "max"])
    reads = [
        f'agg("{key.name}", r => r.edits > 0, "{measure.name}:{function}")',
        f'filter(r => r.edits >= «least») |> agg("owner", "{measure.name}:max", "edits:sum")',
        "sum_by(r => r.edits * len(r.owner))",
        f'map(r => {{ x: r.{key.name}, n: r.edits + 1 }}) |> sort_by("n", "x") |> take(2)',
        f'sort_by("{key.name}", if least > 0 {{ "asc" }} else {{ "desc" }}) |> take(2)',
    ]
    listed = ", ".join(f"««items.values» |> {read}»" for read in rng.sample(reads, 3))
    listed += ', ««items.values» |> agg("owner", "edits:distinct", "edits:median")»'
    program.add_route("GET report", {"least": "Int"}, f"return [{listed}]", weight=2)


@construct()
def searches(program, rng):
    """Text search, prefixes of words, intersections and substrings."""
    words = 'split(lowercase(r.owner), " ")'
    reads = [
        'text_search(«text», "owner", "edits") |> map(r => r.owner)',
        'text_search(«text», r => r.owner) |> sort_by("edits") |> take(2)',
        f"count(r => {words} |> any(w => starts_with(w, «text»)))",
        f'count(r => split(«text», " ") |> all(w => contains({words}, w)))',
        "count(r => contains(lowercase(r.owner), «text»))",
        'sort_by(r => collation_key(r.owner), "edits") |> take(2)',
    ]
    listed = ", ".join(f"««items.values» |> {read}»" for read in rng.sample(reads, 3))
    # An expression that a law moves into a helper can use only the route's parameters.
    text = '«["", "a", "A", "b", "0"][abs(choice) % 5]»'
    body = f"return [{listed.replace('«text»', text)}]"
    program.add_route("GET searched", {"choice": "Int"}, body, weight=2)


@construct(share=0.3)
def workflows(program, rng):
    """A value of any type passes through a call, a fan-out, a wait and a compensation."""
    value, cell = program.draw_type(), "Flows"
    program.add_slot("busy", "Map<Int, Bool>", cell=cell)
    program.add_slot("verdicts", "Map<Int, Bool>", cell=cell)
    program.add_slot("outcomes", f"Map<Int, List<{value}>>", cell=cell)
    source = f"""workflow review(run: Int, value: {value}) {{
        step copying: let copy = same(value)
        undo {{ outcomes.set(run, [copy])  busy.delete(run) }}
        step spreading: let copies = all same(copy) for _ in [1, 2]
        if !verdicts.has(run + 10) {{ busy.delete(run) }}
        step waiting: until verdicts.has(run + 10)
        require verdicts[run + 10] == true else 409 "rejected"
        outcomes.set(run, copies)
        busy.delete(run)
        }}
        on same(value: {value}) -> {value} {{ value }}"""
    program.add_section(source, cell=cell)
    program.samples["run"] = [1, 2]
    program.pending.append("busy.len > 0")
    body = """if get_status(run) == "failed" { forget(run, "review")  verdicts.delete(run + 10) }
        busy.set(run, true)
        review(run, «value»)"""
    program.add_route("POST submit", {"run": "Int", "value": value}, body, cell=cell, weight=2)
    body = """verdicts.set(run + 10, «yes»)
        if get_status(run) == "waiting" {
            busy.set(run, true)
            if run == 2 { cancel review(run) }
        }"""
    program.add_route("POST judge", {"run": "Int", "yes": "Bool"}, body, cell=cell, weight=2)
    program.add_route("GET reviews", {}, "return [outcomes.values, get_status(1)]", cell=cell)


@construct(share=0.25)
def downloads(program, rng):
    """The rows of a query as a streamed response, and a streamed file whose GET counts."""
    rows = f'items.values |> sort_by("{_ordered_field(program).name}")'
    rows = rng.choice([rows, "items.values |> filter(r => r.edits >= least)"])
    program.add_route("GET download", {"least": "Int"}, f'{rows} |> stream_csv("items.csv")')
    program.add_route("GET workbook", {"least": "Int"}, f'{rows} |> stream_xlsx("items.xlsx")')
    program.add_slot("attachments", "Map<Int, File>")
    program.excluded_laws.add("weak_scale")  # it cannot store a streamed file
    body = """if attachments.has(1) { attachments.set(2, attachments[1] ?? file) }
        attachments.set(1, { ...file, name: "a.txt" })
        let twice = join_files([file, attachments[2] ?? file])
        attachments.set(3, twice)
        let parts = [file_info(twice), slice(file.content, 1, -1).text, twice.content.text]
        return [file.size, len(file.content), sha256(file.content), file.content.text, parts]"""
    access = 'user, max_body("1MiB")'
    program.add_route("POST attach", {"file": "File"}, body, access=access, weight=0)
    body = 'send_file(attachments[2] ?? fail(404, "no such file"))'
    program.add_route("GET attachment", {}, body, weight=0)
    program.add_slot("fetches", "List<Int>")
    counted = 'user, effects, rate_limit(1000, "1h", user), rate_limit(1000, "1min", ip)'
    counted += ', rate_limit(50, "1h", user, ip, failures)'
    body = 'reset_rate_limit("Framed", { ip: "192.0.2.1" })\n'
    body += "fetches.append(fetches.len)\nreturn «fetches.len»"
    program.add_route("GET count_fetch", {}, body, access=counted, weight=0)
    program.add_route("GET framed", {}, "return true", cell="Framed", weight=0)
    program.cells[
        "Framed"
    ].options = '[header("X-Frame-Options", "DENY"), rate_limit(99, "1s", ip)]'
    targets = ("/count_fetch", "/framed", "/count_fetch")
    program.last_calls += [Call("GET", target, None, USERS[0]) for target in targets]
    uploads = [
        Call("POST", "/attach", content, USERS[0], "text/plain") for content in ("first", "second")
    ]
    program.last_calls += [*uploads, Call("GET", "/attachment", None, USERS[0])]


@construct(share=0.25)
def batched_jobs(program, rng):
    """A job that commits after each row, and carries a typed value from batch to batch."""
    value = program.draw_type()
    program.add_slot("sweeps", "Map<Int, Bool>")
    program.declarations.append(f"cell type Swept {{ value: {value}, row: Item }}")
    program.add_slot("swept", "List<Swept>")
    options = _options(_per_user(program, has_each=True))
    program.add_section(f"""on sweep(value: {value}) {options} {{
        each 1 row in items.values {{ swept.append({{ value, row }}) }}
        sweeps.delete(1)
        }}""")
    program.pending.append("sweeps.len > 0")
    audience = "[caller]" if "policies" in program.traits else ""
    body = f"sweeps.set(1, true)\nlater sweep(«value») {audience}\nreturn true"
    program.add_route("POST start_sweep", {"value": value}, body, weight=2)
    program.add_route("GET all_swept", {}, "swept.list")


@construct(share=0.25)
def field_references(program, rng):
    """A foreign key to a unique field, whose value cannot change while rows refer to it."""
    code = rng.choice(["String", "Int", "UUID", "Date", "DateTime"])
    program.declarations.append(f"cell type Shelf {{ code: {code} }}")
    program.declarations.append(f"cell type Crate {{ shelf: {code}? }}")
    action = rng.choice(["", ", cascade", ", set_null"])
    program.add_slot("shelves", "Map<Int, Shelf>", "unique(code)")
    program.add_slot("crates", "Map<Int, Crate>", f"references(shelf -> shelves.code{action})")
    program.samples["place"] = [1, 2]
    place = {"place": "Int"}
    body = "shelves.set(place, { code })\ncrates.set(crates.len, { shelf: «code» })"
    program.add_route("PUT shelve", {**place, "code": code}, body, weight=3)
    program.add_route("POST drop_shelf", place, "shelves.delete(«place»)\ncrates.values", weight=2)


@construct(share=0.25)
def sortable_tables(program, rng):
    """A sort column that the client chooses in a field of a query record."""
    columns = ["owner", _ordered_field(program).name]
    program.declarations.append("cell type TableView { column: String }")
    program.add_section(f"""on table(view: TableView) [GET "/table", user] {{
        require contains({json.dumps(columns)}, view.column) else 422 "unknown column"
        items.values |> sort_by(view.column) |> take(2)
        }}""")
    program.last_calls += [Call("GET", f"/table?column={x}", None, USERS[0]) for x in columns]


@construct(share=0.25)
def forms(program, rng):
    """A form that is stored if it is valid, and one that is filled from the stored rows."""
    program.add_slot("submissions", "List<Draft>")
    controls = (field.name for field in program.fields if field.type not in ("Address", "Card"))
    control = next((f", form.fields.{name}" for name in controls), "")
    program.add_section(f"""on submit_form(form: Form<Draft>) [POST "/form", user] {{
        let draft = form.value
        if draft == () {{ return [with_error(form, "no"{control})] }}
        submissions.append(draft)
        return [form]
        }}""")
    program.add_section("""on rebind_form(form: Form<Draft>) [POST "/bound_form", user] {
        let forms = submissions.list |> map(row => bind_form(form, row))
        forms |> map(x => { x, code: error_code(x) })
        }""")
    program.add_route("GET edit_forms", {}, "«items.values» |> map(row => new_form(Draft, row))")
    for _ in range(3):
        draft = {field.name: rng.choice(program.samples[field.type]) for field in program.fields}
        body = urlencode([(name, text(value)) for name, value in form_fields(draft)])
        media_type = "application/x-www-form-urlencoded"
        program.last_calls.append(Call("POST", "/form", body, USERS[0], media_type))
    partial = body.partition("&")[2]
    program.last_calls.append(Call("POST", "/bound_form", partial, USERS[0], media_type))
    _add_rejected_form(program, control, [body, body, partial, f"{partial}&_key=k"], media_type)


def _add_rejected_form(program, control, bodies, media_type):
    """Add a form that `form?`, an `at` or a foreign key rejects, and a `try` that catches such."""
    program.add_slot("filings", "Map<Int, Draft>")
    program.add_slot("stamps", "Map<Int, Int>")
    if program.traits & {"rules", "unique", "foreign_keys"}:  # else it may get weak consistency
        program.add_property("stamps", "references(_value -> filings)")
    shown = f'{{{control[2:]}.text}} {{{control[2:]}.error ?? ""}}' if control else ""
    blamed = control.replace(", form.fields", " at draft")
    program.add_section(f"""on _filing_page(form: Form<Draft>, error: Map) {{
        markup("<p>{{error.status}} {{form.errors}} {shown}</p>")
        }}
        on file_form(at: Int, form: Form<Draft>)
        [POST "/filings/{{at}}", user, rejected_to(_filing_page)] {{
        let draft = form?
        require !filings.has(at) else 409 "filed already"{blamed}
        filings.set(at, draft)
        stamps.set(at, 1)
        return at
        }}
        on stamp(at: Int) [POST "/stamps/{{at}}", user] {{
        let outcome = try {{ stamps.set(0, at) }}
        return [outcome.message, outcome.field, stamps.values]
        }}""")
    for body, at in zip([bodies[0], *bodies], [2, 1, 1, 3, 4], strict=True):
        program.last_calls.append(Call("POST", f"/filings/{at}", body, USERS[0], media_type))
    program.last_calls += [Call("POST", f"/stamps/{at}", None, USERS[0]) for at in (1, 9)]


@construct(share=0.2)
def visits(program, rng):
    """An `[authenticate]` handler that writes, and a route that uses its URL and a fallback."""
    program.add_slot("visits", "List<String>")
    program.add_section("""on note_visit(req: Request) -> Caller? [authenticate, effects] {
        if req.path == "/visit" { visits.append(req.method) }
        return ()
        }""")
    body = 'return [«visits.len», ends_with(req.url, "/visit?next={next}"), redirect(next, "/")]'
    program.add_route("GET visit", {**REQUEST, "next": "String"}, body, access="public", weight=0)
    program.last_calls += [Call("GET", f"/visit?next={to}") for to in ("/a", "//a.test")]


@construct(share=0.5)
def tenants(program, rng):
    """Teams whose chores refer to each other. Calls also try to move a chore to another team.

    A job within one team counts its chores.
    """
    if "policies" not in program.traits:  # the other constructs would lack their audiences
        program.traits.discard("tenants")
        return
    kind = rng.choice(["Int", "String"])
    role = rng.choice(["seats[(team, caller.user)]", "seats.has((team, caller.user))"])
    program.declarations.append(f"cell type Chore {{ team: {kind}, parent: Int? }}")
    program.add_slot("teams", f"Map<{kind}, Int>", cell="Teams")
    has_roles = "has" not in role
    all_roles = ', roles("owner", "guest")' if has_roles else ""
    seats = f"Map<({kind}, String), String>"
    program.add_slot("seats", seats, f"tenant(_key[0]{all_roles})", cell="Teams")
    tenant = 'tenant(team, roles("owner"))' if has_roles else "tenant(team)"
    program.add_slot("chores", "Map<Int, Chore>", tenant, "references(parent -> chores)")
    if has_roles:
        guests = '[read, admits("guest")] for chore in chores { chore.parent == () }'
        program.add_section(f'policy "guests see the first chores" {guests}')
    program.add_section(
        f"""tenant team in teams {{ {role} }}
        policy "teams are founded" [write] for size in teams {{ false }}
        policy "seats are given" [write] for seat in seats {{ false }}""",
        cell="Teams",
    )
    program.samples |= {"team": program.samples[kind][:2], "chore": [1, 2, 3]}
    body = "chores.set(chore, { team, parent: «first(chores.keys)» })\nchores.values"
    parameters = {"team": kind, "chore": "Int"}
    program.add_route("PUT set_chore", parameters, body, access="user, per_user", weight=4)
    body = "teams.set(team, items.len)\nseats.set((team, req.user), SEAT)"
    body = body.replace("SEAT", 'if items.len == 1 { "guest" } else { "owner" }')
    options = {"access": "user, bypass_policies", "cell": "Teams"}
    program.add_route("PUT found_team", {**REQUEST, "team": kind}, body, **options)
    program.add_route("GET team_rows", {}, "return [«teams.keys», «chores.values»]")
    program.add_slot("tallies", f"Map<{kind}, Int>", f"tenant(_key{all_roles})")
    program.add_slot("tallying", "Map<String, Bool>")
    program.add_section(
        f"""on _tally(team: {kind}) {{
            tallies.set(team, «len(chores.values)»)
            tallying.delete("now")
        }}"""
    )
    program.pending.append("tallying.len > 0")
    body = 'tallying.set("now", true)\nlater _tally(team) [tenant team]\ntallies.values'
    program.add_route("POST tally", {"team": kind}, body, access="user, bypass_policies")
