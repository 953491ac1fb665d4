"""Generates a program with pages, and the `World` that fills it.

Each program has organisations, labels for its lookups, and one or two kinds of items. A kind has a
slot, routes, a list page and a detail page, whose types, guards and options are drawn.
"""

from random import Random
from typing import NamedTuple

from tests.runtime.pages.law.trial import World


class FieldType(NamedTuple):
    """`first` is its value in the first rows, where `n` is the row's number."""

    declared: str
    first: str
    options: tuple[str, ...] = ()
    """The options of a table that can name it."""


_ORDERED, _BOTH = ("sort",), ("sort", "filter")
FIELDS = {
    "memo": FieldType("String [max_length(600)]", '"{marked(n + 100)}\\nMore"', ("search",)),
    "alias": FieldType("String?", "marked(n + 200)"),
    "weight": FieldType("Int [ge(0), le(4)]", "n % 3", _BOTH),
    "ratio": FieldType("Float", "0.1", _ORDERED),
    "price": FieldType("Decimal [ge(0), places(2)]", 'decimal("1.50")', _ORDERED),
    "discount": FieldType("Decimal?", "()"),
    "due": FieldType("Date", "date(2020, 2, 29)", _ORDERED),
    "seen_at": FieldType("DateTime?", 'datetime("2020-02-29T09:30:15.250Z")'),
    "urgent": FieldType("Bool = true", "n % 2 == 0", ("filter",)),
    "checked": FieldType("Bool?", "false"),
    "tone": FieldType("Tone", "Low", ("filter",)),
    "tones": FieldType("List<Tone> = []", "[High]", ("filter",)),
    "words": FieldType("List<String> = []", "[marked(n + 300)]"),
    "box": FieldType("Box", "{ width: n, note: marked(n + 400) }"),
    "spare": FieldType("Box?", "{ width: n, note: marked(n + 500) }"),
    "lines": FieldType("List<Line> = []", "[{ text: marked(n + 600), qty: 1, tag: () }]"),
    "sizes": FieldType("Map<String, Int [ge(0)]>", '{ "{marked(n + 900)}": n }'),
    "cover": FieldType("Cover", "Printed { text: marked(n + 950) }"),
}
_RECORDS = ("box", "spare", "lines", "sizes", "cover")

KEYS = (
    {"id": "Int"},
    {"code": "String"},
    {"org": "Int", "no": "Int"},
    {"org": "Int", "code": "String"},
)
_FIRST_KEY = {"id": "Work.new_id()", "no": "n", "code": "marked(n + 700)"}
_USERS = {"ann": ["clerk"], "bob": [], "cat": ["clerk"], "dan": ["boss"], "eve": ["clerk", "boss"]}
_HINTS = {"tag": [None, None, None, 1, 1, 3, 4], "amount": [1, 1, 2], "org": [1, 1, 2]}

_PROGRAM = """
type Name = String [min_length(1), max_length(80)]
cell type Tone { variants { Low = "low", High = "high" [label("Very high")] } }
cell type Cover { variants { Bare, Printed { text: String [min_length(1)] } } }
cell type Box { width: Int [ge(0)], note: String [min_length(1)] }
cell type Line { text: String [min_length(1)], qty: Int [ge(1)], tag: Int? }
cell type Member { org: Int, user: String, is_admin: Bool }
cell type Label { id: Int, org: Int, name: String, retired: Bool, keeper: String? }
$types

cell Work [prefix: "/api", user] {
    memory {
        orgs: Map<Int, String>
        members: Map<(Int, String), Member> [$member_notes]
        labels: Map<Int, Label> $label_notes
        $slots
    }
    $tenancy
    policy "only the system changes organisations" [write] for name in orgs { false }
    policy "only the system changes members" [write] for m in members { false }
    policy "only the system changes labels" [write] for l in labels { false }
    policy "a label may be private" [read]
        for l in labels { $label_reader(l.keeper == () || l.keeper == caller.user) }

    on is_admin(org: Int, user: String) -> Bool { members[(org, user)]?.is_admin == true }
    on enter(user: String) [POST "/login", public] { sign_in(user) }
    on box_of(name: String) -> Box { { width: 0, note: name } }
    on new_id() -> Int { next_id() }
    $routes
}

cell Entry [$entry] {
    page start() [GET "/"] { Ui.link("First", "/1") Ui.link("Second", "/2") }
}

cell Screens [prefix: "/{org}", user$frame] {
    on screen_frame(org: Int) -> Frame { { name: orgs[org] ?? fail(404, "No such place.") } }
    lookup tag $search for l in labels where $label_filter!l.retired { l.name }
    page overview(org: Int) [GET ""] { $links }
    $pages
}
"""
_TENANT = "tenant org in orgs { members.has((org, caller.user)) }"
_NO_TENANT = """
    policy "members see their organisation" [read]
        for (id, _) in orgs { members.has((id, caller.user)) }
    policy "users see their memberships" [read] for m in members { m.user == caller.user }
"""
_SEED = """
    for org in [1, 2] { orgs.set(org, marked(org)) }
    for (org, user) in [(1, "ann"), (2, "ann"), (1, "bob"), (1, "cat"), (2, "cat"), (2, "dan")] {
        members.set((org, user), { org, user, is_admin: user == "ann" || user == "dan" })
    }
    for id in range(1, $labels) {
        let keeper = if id == 3 { "bob" } else { () }
        let org = if id == 4 || id == 6 { 2 } else { 1 }
        labels.set(id, { id, org, name: marked(800 + id), retired: id == 2, keeper })
    }
"""

_TYPES = """
cell type Draft$n { name: Name, tag: Int?, $fields }
cell type Item$n { $own_key, org: Int, owner: String, done: Bool, rank: Int, ...Draft$n }
cell type Move$n { $key_params, amount: Int [ge(1)], reason: Name }
"""
_ROUTES = """
    policy "who sees items $n" [read] for x in items$n { $reader }
    policy "who changes items $n" [write] for x in items$n { $writer }
    rule "ranks $n are low" [enforced] for x in items$n { x.rank <= 4 }

    on item$n($key_params) -> Item$n { items$n[$key] ?? fail(404, "There is no such item.") }
    on add$n(req: Request, org: Int, $new_params draft: Draft$n) -> Item$n
        [POST "/orgs/{org}/items$n$new_path", status(201)$guard]
    {
        $new_key
        let item = { $own_names, org, owner: req.user, done: false, rank: 0, ...draft }
        items$n.set($key, item)
        item
    }
    on edit$n(req: Request, $key_params, draft: $change) [$verb "/items$n$path"$guard] {
        $input_test
        require req.user != "cat" && req.user != "bob" else 403 "Others edit items."
        items$n.set($key, { ...item$n($names), ...draft })
    }
    on rank$n($key_params, rank: Int, name: Name?) [PUT "/items$n$path/rank"$guard] {
        let item = item$n($names)
        require rank >= 0 else 409 "That is too low." at rank
        items$n.set($key, { ...item, rank, name: name ?? item.name })
    }
    on finish$n($key_params) [POST "/items$n$path/finish"$guard] {
        let item = item$n($names)
        require !item.done else 409 "{item.name} is done."
        items$n.set($key, { ...item, done: true })
    }
    on move$n(move: Move$n) [POST "/moves$n"$plain_guard] {
        let { $names } = move
        let item = item$n($names)
        items$n.set($key, { ...item, rank: item.rank + move.amount, name: move.reason })
    }
    on resize$n($key_params, box: Box) [PUT "/items$n$path/size", embed] {
        items$n.set($key, { ...item$n($names), rank: max(0, box.width) })
    }
    on remove$n($key_params) [DELETE "/items$n$path"$guard] {
        require items$n.delete($key) else 404 "There is no such item."
    }
"""
_PAGES = """
    page list$n(req: Request, org: Int) [GET "/items$n"] {
        let is_admin = Work.is_admin(org, req.user)
        title "Items of {orgs[org] ?? "nobody"}"
        if is_admin { Ui.link("Overview", "/{org}") }
        $read_by_key
        $adding
        table $options for x in items$n $where {
            name: Ui.link(x.name, "/{org}/items$n$link")
            tag, $columns
            $row_buttons
        }
    }
    page detail$n(req: Request, org: Int, $own_key) [GET "/items$n$own_path"] {
        let x = Work.item$n($names)
        let is_admin = Work.is_admin(org, req.user)
        $own_test
        title x.name
        show x { tag, $columns }
        if is_admin { Ui.link("Overview", "/{org}") }
        $page_buttons
    }
"""
# Label 1 is of the first organisation, and label 4 of the second. Ann and Cat are members of both.
_READ_BY_KEY = 'markup("<p>{labels[1]?.name ?? ""}</p><p>{labels[4]?.name ?? ""}</p>")'
# Ann's first row meets all of these, so that each button is offered.
_CONDITIONS = ("is_admin", "x.owner == req.user", "x.rank < 3", "!x.done")


_REPORT_ROUTES = """
    on mark$n(keys: List<$own_type>) [POST "/marks$n"] { markup("<p>{to_json(keys)}</p>") }
    on take_out$n(org: Int, $own_key) -> Item$n [POST "/out/items$n", bypass_policies] {
        let item = item$n($names)
        items$n.delete($key)
        item
    }
    on put_in$n(item: Item$n) [POST "/in/items$n", bypass_policies] {
        let { $names } = item
        items$n.set($key, item)
    }
"""
_REPORT = """
    page report$n(org: Int) [GET "/items$n"] {
        table [$options, key($own_names), count, sum($summed), export]
        for x in items$n $where $link {
            $own_names, name, tag, $summed
            button "Mark" Work.mark$n(selected)
        }
    }
    page summary$n(org: Int) [GET "/items$n/summary", scan] {
        figure "Rows" len($figured)
        figure "Ranks" $figured |> sum_by(x => x.rank)
        chart [$drawn] for x in items$n $where { name, rank }
        chart for x in items$n $where { tag, rank }
    }
"""
_REPORT_ROWS = """
    for n in range(1000 + 100 * $n, 1070 + 100 * $n) {
        $new_key
        let org = if n % 5 < 4 { 1 } else { 2 }
        let tag = if org == 1 { [1, 3, 2, ()][n % 4] } else { [4, 6, ()][n % 3] }
        let own = { $own_names, org, owner: ["ann", "bob", "cat"][n % 3], done: n % 2 == 0 }
        items$n.set($key, { ...own, rank: n % 7 % 5, name: marked(n), tag, $first })
    }
"""


def generate(seed, has_reports=False):
    """Return the source of a program, and its `World`.

    With `has_reports`, each kind has more rows, and totals, export, selection, figures and charts.
    """
    rng = Random(seed)
    has_tenant = rng.random() < 0.7
    kind_class = _ReportedKind if has_reports else _Kind
    kinds = [kind_class(rng, number, has_tenant) for number in range(rng.choice([1, 1, 2]))]
    source = _filled(
        _PROGRAM,
        types="".join(kind.filled(_TYPES) for kind in kinds),
        slots="\n".join(kind.slot() for kind in kinds),
        routes="".join(kind.routes() for kind in kinds),
        pages="".join(kind.pages() for kind in kinds),
        links=" ".join(kind.filled('Ui.link("Items", "/{org}/items$n")') for kind in kinds),
        tenancy=_TENANT if has_tenant else _NO_TENANT,
        member_notes=("tenant(_key[0]), " if has_tenant else "") + "references(org -> orgs)",
        label_notes="[tenant(org)]" if has_tenant else "",
        label_reader="" if has_tenant else "members.has((l.org, caller.user)) && ",
        label_filter="" if has_tenant else "l.org == org && ",
        entry=rng.choice(["public", "user"]),
        frame=rng.choice(["", ", frame(screen_frame)"]),
        search=rng.choice(["", "[search(name)]"]),
    )
    labels = _filled(_SEED, labels=rng.choice([7, 30]))  # a dropdown, or a search box
    return source, World(labels + "".join(kind.seed() for kind in kinds), _USERS, _HINTS)


def _filled(template, **parts):
    for name in sorted(parts, key=len, reverse=True):
        template = template.replace(f"${name}", str(parts[name]))
    return template


class _Kind:
    """One kind of item."""

    def __init__(self, rng, number, has_tenant):
        self._rng, self._number, self._has_tenant = rng, number, has_tenant
        self._key = rng.choice(KEYS)
        self._own_key = {name: kind for name, kind in self._key.items() if name != "org"}
        self._fields = rng.sample(sorted(FIELDS), rng.randint(2, 6))

    def filled(self, template, **parts):
        key, own = self._key, self._own_key
        names = ", ".join(key)
        return _filled(
            _filled(template, **parts),
            n=self._number,
            fields=", ".join(f"{name}: {FIELDS[name].declared}" for name in self._fields),
            names=names,
            key=f"({names})" if len(key) > 1 else names,
            key_params=_params(key),
            path=_path(key),
            own_key=_params(own),
            own_names=", ".join(own),
            own_path=_path(own),
        )

    def slot(self):
        notes = ["tenant(org)"] if self._has_tenant else []
        notes += self._slot_notes()
        kinds = ", ".join(self._key.values())
        key = f"({kinds})" if len(self._key) > 1 else kinds
        return self.filled(f"items$n: Map<{key}, Item$n> {_bracketed(notes)}")

    def _slot_notes(self):
        return self._some(["unique(org, name)", "references(tag -> labels)", "versioned(1d)"])

    def _some(self, choices):
        return [choice for choice in choices if self._rng.random() < 0.5]

    def routes(self):
        rng = self._rng
        member = "members.has((x.org, caller.user))"
        owner = f"{member} && (x.owner == caller.user || is_admin(x.org, caller.user))"
        is_patch, is_drawn = rng.random() < 0.5, "id" in self._key
        template = _ROUTES.replace("$plain_guard", self._guard(["user"]))
        template = template.replace("$guard", self._guard(["user", "org"]), 1)
        while "$guard" in template:
            template = template.replace("$guard", self._guard(["user", *self._key]), 1)
        return self.filled(
            template,
            reader=rng.choice([member, owner]),
            writer=rng.choice([member, owner]),
            change="Patch<Draft$n>" if is_patch else "Draft$n",
            input_test=rng.choice(["", 'require draft.tag != 6 else 422 "Not that label."']),
            verb="PATCH" if is_patch else "PUT",
            new_params="" if is_drawn else "$own_key,",
            new_path="" if is_drawn else "$own_path",
            new_key="let id = new_id()"
            if is_drawn
            else 'require !items$n.has($key) else 409 "It exists." at $own_names',
        )

    def _guard(self, limit_keys):
        limit = f', rate_limit(2, "1h", {self._rng.choice(limit_keys)})'
        return self._rng.choice(["", ", role(clerk)", ", role(clerk, boss)", limit, limit])

    def pages(self):
        rng = self._rng
        shown = [name for name in self._fields if name not in _RECORDS]
        tests = self._some(["x.rank < 4"]) + ([] if self._has_tenant else ["x.org == org"])
        encoded = {"Int": "{x.$}", "String": "{url_encode(x.$)}"}
        in_rows = rng.sample(self._buttons("x."), rng.randint(2, 5))
        alone = rng.sample(self._buttons(""), rng.randint(1, 3))
        kinds = ["button", "form"]
        return self.filled(
            _PAGES,
            own_test="" if self._has_tenant else 'require x.org == org else 404 "It is elsewhere."',
            read_by_key=_READ_BY_KEY if self._has_tenant else "",
            adding=f'{rng.choice(kinds)} "New" Work.add$n({rng.choice(["org", "org", ""])})',
            options=self._table_options(),
            where=f"where {' && '.join(tests)}" if tests else "",
            link="".join("/" + encoded[y].replace("$", x) for x, y in self._own_key.items()),
            columns=", ".join(["rank", *shown]),
            row_buttons=self._nested([f"button {call}" for call in in_rows]),
            page_buttons=self._nested([f"{rng.choice(kinds)} {x}" for x in alone]),
        )

    def _table_options(self):
        options = self._some(["count"])
        if "id" not in self._key:
            options.append("key($names)")
        for word, always in (("search", "name"), ("filter", "tag"), ("sort", "name")):
            fit = [name for name in self._fields if word in FIELDS[name].options]
            if named := self._some([always, *fit]):
                order = self._rng.choice(["", " desc"]) if word == "sort" else ""
                options.append(f"{word}({', '.join([named[0] + order, *named[1:]])})")
        return _bracketed(options)

    def _buttons(self, owner):
        """Return what follows `button`, for keys from the row `x.` or from the page's path."""
        rng = self._rng
        key = ", ".join(owner + name for name in self._key)
        record = ", ".join(f"{name}: {owner}{name}" for name in self._key)
        afterwards = rng.choice(["", 'to "/{org}"', '[notice("It is gone.")]'])
        return [
            f'"Edit" Work.edit$n({key}) from x',
            f'"Rank" Work.rank$n({key}{rng.choice([") from x", ")", ", x.rank + 1)"])}',
            f'"Finish" Work.finish$n({key}) {rng.choice(["", "[confirm]"])}',
            f'"Move" Work.move$n({{ {record}{rng.choice(["", ", amount: 1"])} }})',
            # The width is invalid for an item of rank 1.
            f'"Resize" Work.resize$n({key}, {{ ...Work.box_of(x.name), width: 0 - x.rank % 2 }})',
            f'"Delete" Work.remove$n({key}) {afterwards}',
        ]

    def _nested(self, buttons, conditions=_CONDITIONS):
        """Return buttons within `if`s and `else`s, all of which hold for one of Ann's rows."""
        if not buttons or not conditions or self._rng.random() < 0.25:
            return "\n".join(buttons)
        test, *others = self._rng.sample(conditions, len(conditions))
        cut = self._rng.randrange(len(buttons))
        outer, inner = "\n".join(buttons[:cut]), self._nested(buttons[cut:], others)
        if self._rng.random() < 0.3:
            return f"{outer}\nif !({test}) {{ }} else {{ {inner} }}"
        return f"{outer}\nif {test} {{ {inner} }}"

    def seed(self):
        first = ", ".join(f"{name}: {FIELDS[name].first}" for name in self._fields)
        key = " ".join(f"let {name} = {_FIRST_KEY[name]}" for name in self._own_key)
        return self.filled(f"""
            for n in range(10 + 10 * $n, 15 + 10 * $n) {{
                {key}
                let org = if n % 5 < 3 {{ 1 }} else {{ 2 }}
                let owner = ["ann", "bob", "cat", "ann", "dan"][n % 5]
                let tag = [1, 3, 2, 4, ()][n % 5]
                let own = {{ $own_names, org, owner, done: n % 5 == 2, rank: n % 5 }}
                items$n.set($key, {{ ...own, name: marked(n), tag, {first} }})
            }}""")


class _ReportedKind(_Kind):
    """A kind of item whose only pages are a report and its summary."""

    def _slot_notes(self):
        return ["references(tag -> labels)", *self._some(["versioned(1d)"])]

    def routes(self):
        (own_type,) = self._own_key.values()
        return super().routes() + self.filled(_REPORT_ROUTES, own_type=own_type)

    def pages(self):
        rng = self._rng
        tests = self._some(["x.rank < 4"]) + ([] if self._has_tenant else ["x.org == org"])
        search = rng.choice(["name, tag.name", "name, tag.name", "tag.name", "name"])
        orders = ", ".join(rng.sample(["name", "tag", "rank"], 2))
        return self.filled(
            _REPORT,
            options=f"search({search}), filter(done), between(rank), sort({orders})",
            summed=", ".join(["rank", *(x for x in self._fields if x in ("weight", "price"))]),
            where=f"where {' && '.join(tests)}" if tests else "",
            link=rng.choice(["", 'to "/{org}"']),
            # With a tenant, no test of `org` keeps the other tenant's rows out of a figure.
            figured=" |> ".join(["items$n.values", *(f"filter(x => {test})" for test in tests)]),
            drawn=["bars", "lines"][self._number],
        )

    def seed(self):
        first = ", ".join(f"{name}: {FIELDS[name].first}" for name in self._fields)
        key = " ".join(f"let {name} = {_FIRST_KEY[name]}" for name in self._own_key)
        return self.filled(_REPORT_ROWS.replace("$new_key", key).replace("$first", first))


def _params(key):
    return ", ".join(f"{name}: {kind}" for name, kind in key.items())


def _path(key):
    return "".join(f"/{{{name}}}" for name in key)


def _bracketed(notes):
    return f"[{', '.join(notes)}]" if notes else ""
