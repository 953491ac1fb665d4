"""Programs that use syntax from Python, JavaScript or SQL."""

import re
from functools import cache
from pathlib import Path
from typing import NamedTuple

from somac.autofix import apply_edits, token_fixes
from somac.check import check
from somac.frontend.diagnostics import Diagnostic, Severity
from somac.frontend.syntax.foreign_syntax import hints
from somac.load import load_text
from somac.manifest import Manifest
from somart import SomaError
from somart.core.values.json_codec import to_json
from tests.compiler.check.checked_programs import app_of

ARGUMENTS = {"a": 2, "b": 3, "xs": [1, 2, 3], "m": {"k": 7}}
AROUND = (
    "cell A {\n"
    "    memory { stock: Map<String, Int> }\n"
    "    on double(n: Int) { n * 2 }\n"
    "    on run(a: Int, b: Int, xs: List, m: Map) {\n"
)
SERVICE = """// A small shop: what lies in it, who has ordered what.
cell type Item { sku: String, price: Int, tags: List<String> }

cell Shop {
    memory {
        stock: Map<String, Int> [persistent, consistent]
        orders: Map<String, Map> [persistent]
        journal: List<String>
    }

    state order {
        initial: new
        new -> paid -> sent
        new -> dropped
    }

    /* Puts things on the shelf. */
    on fill(sku: String, count: Int) {
        require count > 0 else "nothing_to_add"
        stock.set(sku, (stock.get(sku) ?? 0) + count)
        stock.get(sku)
    }

    on quote(name: String, items: List<Item>, rates: Map, n: Int) {
        let base = items |> sum_by("price")  print(base)
{written}    }

    on pay(id: String) {
        transition(id, "paid")
        "order {id} is {get_status(id)}"
    }

    on run() {
        fill("pen", 4)
        orders.set("a1", { who: "Ada", total: 17 })
        let items = [
            { sku: "pen", price: 3, tags: ["desk"] },
            { sku: "cup", price: 5, tags: ["tea", "new"] },
            { sku: "pot", price: 9, tags: ["tea"] }]
        quote("Ada", items, { eur: 2, usd: 3 }, 3)
    }
}
"""
SHOP = """cell type Item { sku: String, price: Int, qty: Int }

cell Shop {
    memory {
        stock: Map<String, Int> [persistent]
        orders: Map<String, Map> [persistent]
        members: Map<String, String>
        log: List<String>
    }

    state order {
        initial: new
        new -> paid -> sent
    }

    on pay(id: String) { transition(id, "paid") }

    on ask(id: String, items: List<Item>, prices: Map, name: String) {
{written}    }

    on run() {
        stock.set("pen", 4)
        stock.set("cup", 2)
        orders.set("a1", { who: "Ada", total: 17 })
        members.set("ann", "admin")
        members.set("bob", "guest")
        ["a", "b", "c"] |> map(entry => log.append(entry))
        let items = [
            { sku: "pen", price: 3, qty: 2 },
            { sku: "cup", price: 5, qty: 1 },
            { sku: "pot", price: 9, qty: 4 }]
        ask("a2", items, { pen: 3, cup: 5 }, "Ada Lovelace")
    }
}
"""
USERS = """cell Shop {
    memory {
        users: Map<String, Map> [persistent]
        stock: Map<String, Int> [persistent]
        events: List<String> [persistent]
    }
    state order {
        initial: new
        new -> paid -> sent
    }
    on pay(id: String) { transition(id, "paid") }
    on run() {
        users.set("u1", { id: "u1", name: "Ada", age: 36, city: "Bern" })
        users.set("u2", { id: "u2", name: "Bob", age: 17, city: "Rome" })
        stock.set("pen", 4)
        stock.set("cup", 0)
        ask("u1", "Ada Lovelace", 3, [3, 1, 2])
    }
    on ask(id: String, name: String, n: Int, nums: List<Int>) {
{written}    }
}
"""
ITEMS = re.compile(
    r"(cell|(public )?class|import|from|struct|interface|type|enum|use|on|async)\b|@"
    r"|(fun|func|fn|def|function) run\b"
)


class Case(NamedTuple):
    """A program with foreign syntax, and its intended result."""

    written: str
    meant: str
    diagnostics: str
    is_fixable: bool
    around: str = ""

    @property
    def text(self) -> str:
        if self.around and re.search(r"\b(?:on|def) run\b", self.written):
            return f"{self.written}\n"
        if self.around:
            rows = "".join(f"        {row}\n" for row in self.written.splitlines())
            return self.around.replace("{written}", rows)
        if ITEMS.match(self.written):
            return self.written
        body = "".join(f"        {line}\n" for line in self.written.splitlines())
        return f"{AROUND}{body}    }}\n}}\n"


def read_cases(path: Path, around: str = "") -> list[Case]:
    """Parse blocks headed by `### RESULT | DIAGNOSTICS`, and `| fixed` if `soma fix` suffices."""
    found = []
    for block in path.read_text("utf-8").split("### ")[1:]:
        head, _, written = block.partition("\n")
        meant, diagnostics, *is_fixable = head.split(" | ")
        found.append(Case(written.strip("\n"), meant, diagnostics, bool(is_fixable), around))
    return found


def summary(text: str) -> str:
    """Return the position and code of each diagnostic, with the name or text of its hint."""
    names = {(h.message, f"for example, `{h.example}`"): h.name for h in hints().values()}
    return " & ".join(
        f"{d.span.line}:{d.span.column} {d.code} {names.get((d.hint or d.message, d.fix), d.hint)}"
        for d in messages(text)
    )


@cache
def messages(text: str) -> list[Diagnostic]:
    """Return the errors that `check` reports."""
    loaded = load_text(text)
    found = check(loaded.program, Manifest()) if loaded.program else loaded.diagnostics
    return [d for d in found if d.severity is Severity.ERROR or d.foreign]


def result(text: str) -> str:
    """Return the result of the handler `run`, formatted as Soma prints it."""
    program = load_text(text).program
    assert program is not None
    cell, handler = next(
        (c.name, s) for c in program.cells for s in c.sections if getattr(s, "name", "") == "run"
    )
    with app_of(text) as app:
        try:
            return to_json(app.call(cell, "run", [ARGUMENTS[p.name] for p in handler.params]))
        except SomaError as error:
            return f'"error: {error}"'


def fixed(text: str) -> str:
    """Return the source after the token rewrites of `soma fix`."""
    return apply_edits(text, (e for fix in token_fixes(text, "app.cell") for e in fix.edits))
