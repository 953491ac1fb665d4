"""Finds the pages of a project, and adds the routes by which the law learns what they should do.

A probe is made from the author's text alone, so it shares no code with the lowering. For

    table for p in parts { button "Edit" Parts.edit(org, p.id) from p }

it returns, for each row, `{ key: { id: p.id }, given: { org: org, id: p.id }, from: p }`.
"""

from collections import Counter
from dataclasses import dataclass, field

from somac.frontend import nodes as n
from somac.frontend.ast_walk import bound_names, walk
from somac.frontend.parser import parse
from somac.frontend.program import handlers_of, sections, slots_of
from somac.frontend.source import Source

LAW_CELL = """
cell Law [prefix: "/law", public] {
    on law_login(user: String, roles: List<String>, claims: Map) [POST "/login"] {
        sign_in(user, roles, claims)
    }
    on law_visible(req: Request) [GET "/visible"] { law_rows(req) }
    on law_stored(req: Request) [GET "/stored", bypass_policies] { law_rows(req) }
    on law_rows(req: Request) { { user: req.user, slots: { SLOTS } } }
    on law_seed(ann: Request) [POST "/seed", bypass_policies] { SEED }
    on marked(number: Int) -> String { "marked{number}x<x-m onx=\\"1\\">'&lt;" }
}
"""


@dataclass(eq=False)
class Button:
    """`name` is the last segment of its address, and `route` the cell and handler that it calls."""

    page: Page
    name: str
    route: tuple[str, str]

    def __str__(self):
        return f"{self.page.name}/-/{self.name}"


@dataclass(eq=False)
class Page:
    cell: str
    name: str
    buttons: list[Button] = field(default_factory=list)


def add_probes(main, seed):
    """Change the files of a project, and return its pages. `seed` is the code that fills it."""
    files = [main, *sorted(main.parent.glob("lib/*.cell"))]
    modules = {file: parse(Source(str(file), file.read_text("utf-8"))).module for file in files}
    cells = {cell.name: cell for module in modules.values() for cell in module.cells}
    slots = [name for cell in cells.values() for name in slots_of(cell)]
    pages = []
    for file, module in modules.items():
        text = file.read_text("utf-8")
        for cell in reversed(module.cells):
            for node in reversed(sections(cell, n.Page)):
                probes = _Probes(cells, slots, cell, node)
                text = text[: node.span.start] + probes.source() + text[node.span.start :]
                pages.append(probes.page)
        file.write_text(text, "utf-8")
    text = main.read_text("utf-8")
    uses = (f"use lib::{file.stem}\n" for file in files[1:])
    listed = ", ".join(f"{slot}: zip({slot}.keys, {slot}.values)" for slot in slots)
    law = LAW_CELL.replace("SLOTS", listed).replace("SEED", seed)
    main.write_text("".join(use for use in uses if use not in text) + text + law, "utf-8")
    return pages


class _Probes:
    """The probes of one page, at `…/law/BUTTON` and `…/law/PREFIXrows` below its path."""

    def __init__(self, cells, slots, cell, node):
        self._cells, self._slots, self._node = cells, slots, node
        self.page = Page(cell.name, node.name)
        self._calls = Counter()

    def source(self):
        tables = [node for node in walk(self._node) if isinstance(node, n.Table)]
        handlers = [self._table(table, position) for position, table in enumerate(tables)]
        for button in (node for node in walk(self._node) if isinstance(node, n.Button)):
            around = [table for table in tables if any(x is button for x in walk(table))]
            handlers.append(self._button(button, around[0].rows if around else None))
        return "".join(handlers)

    def _table(self, table, position):
        """Return the probe for the rows that a table may list, under the caller's policies."""
        prefix = f"t{position + 1}_" if position else ""
        rows, row = table.rows, table.rows.row.name
        listed = self._source(rows)
        if rows.condition:
            listed += f" |> filter({row} => {rows.condition.span.text})"
        anchor = "-".join(f"{{{row}.{name}}}" for name in _key_fields(rows))
        code = f'{listed} |> map({row} => {{ anchor: "{anchor}", row: {row} }})'
        return self._handler(f"{prefix}rows", "public", code, [rows])

    def _button(self, button, rows):
        """Return the probe for a button's arguments in every row, hidden or not."""
        qualifier, _, called = button.target.span.text.partition("(")[0].rpartition(".")
        self._calls[called] += 1
        name = called if self._calls[called] == 1 else f"{called}_{self._calls[called]}"
        route = (qualifier or self.page.cell, called)
        self.page.buttons.append(Button(self.page, name, route))
        params = handlers_of(self._cells[route[0]])[called].params
        names = [param.name for param in params if param.type.name != "Request"]
        given = ", ".join(map(_entry, names, button.args))
        filled = button.row.span.text if button.row else "()"
        row = rows and rows.row.name
        key = ", ".join(f"row_{x}: {row}.{x}" for x in _key_fields(rows)) if rows else ""
        call = f'{{ key: {{ {key} }}, given: {{ {given} }}, "from": {filled} }}'
        code = f"{self._source(rows)} |> map({row} => {call})" if rows else f"[{call}]"
        parts = [*button.args, button.row, rows and rows.source]
        return self._handler(name, "public, bypass_policies", code, filter(None, parts))

    def _source(self, rows):
        text = rows.source.span.text
        return f"{text}.values" if text in self._slots else text

    def _handler(self, name, notes, code, parts):
        """Return a route with the page's parameters, and those of its `let`s that `parts` need."""
        needed, lines = _names_in(parts), [f"return {code}"]
        for let in reversed([node for node in walk(self._node) if isinstance(node, n.Let)]):
            if needed & {name for node in walk(let) for name in bound_names(node)}:
                needed |= _names_in([let.value])
                lines.insert(0, let.span.text)
        params = ", ".join(param.span.text for param in self._node.params)
        path = f"{self._node.routes[0].path.removesuffix('/')}/law/{name}"
        body = "\n".join(lines)
        return f'on law_{self.page.name}_{name}({params}) [GET "{path}", {notes}] {{\n{body}\n}}\n'


def _entry(param, argument):
    if isinstance(argument, n.NamedArgument):
        return argument.span.text
    return f"{param}: {argument.span.text}"


def _key_fields(rows):
    named = [arg.value for option in rows.options if option.word == "key" for arg in option.args]
    return named or ["id"]


def _names_in(parts):
    return {node.name for part in parts for node in walk(part) if isinstance(node, n.Name)}
