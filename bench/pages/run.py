"""Lists, reports and lookups, embedded, in German and on PostgreSQL, beside Django's `ListView`.

Times are CPU milliseconds per request of a server and its database, with one client. Requires
Linux. Exit status: 1 if a request fails, or if the tables of the services differ.
"""

import argparse
import json
import re
import sys
from codecs import BOM_UTF8
from collections.abc import Callable
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parent / "starter")]

from mixed_load import Service  # noqa: E402
from operations import request  # noqa: E402
from product import connection_to  # noqa: E402
from request_costs import print_row, running_rig  # noqa: E402

SIZES = (100, 200, 20_000)
"""The parts of each organisation. It has half as many suppliers."""
PAGE_SIZE = 25
LOAD_BATCH = 500
MATCHES = 40
"""The parts of an organisation that have each searched word."""
WORDS = ("bolt", "hinge", "washer", "spring")
TOWNS = ("bremen", "leeds")
HALF = "price_from=25&price_to=74.99"
GERMAN = "The same in German"
IN_GERMAN = {
    "{ name, menu": '{ name, language: "de", menu',
    "places(2)": 'places(2), currency("EUR")',
}
"""The edits of parts.cell that give its German version."""
GERMAN_WORDS = {
    "Parts": "Teile",
    "Tracking": "Verfolgung",
    "Price": "Preis",
    "Stock": "Bestand",
    "Edit": "Bearbeiten",
    "Delete": "Löschen",
    "Untracked": "Keine",
    "Lot": "Charge",
    "Serial": "Seriennummer",
}


def write_german_program(folder):
    source = (HERE / "parts.cell").read_text("utf-8")
    for old, new in IN_GERMAN.items():
        source = source.replace(old, new)
    entries = (f'msgid "{english}"\nmsgstr "{word}"\n' for english, word in GERMAN_WORDS.items())
    (folder / "locale").mkdir()
    (folder / "locale/de.po").write_text("\n".join(entries), "utf-8")
    (folder / "parts.cell").write_text(source, "utf-8")
    return folder / "parts.cell"


def in_english(cell):
    """Return the text that a cell of the German page has on the others."""
    for english, word in GERMAN_WORDS.items():
        cell = cell.replace(word.encode(), english.encode())
    return re.sub(",([0-9]+)\N{NO-BREAK SPACE}€".encode(), rb".\1", cell)


def suppliers_of(org, size):
    for number in range(size // 2):
        town = TOWNS[number % len(TOWNS)] if number < MATCHES // 2 * len(TOWNS) else "oslo"
        yield {
            "id": org * max(SIZES) + number,
            "org": org,
            "name": f"Miller {number:05} {town} Ltd",
        }


def parts_of(org, size):
    rng = Random(org)
    for number in range(size):
        word = WORDS[number % len(WORDS)] if number < MATCHES * len(WORDS) else "plate"
        yield {
            "id": org * max(SIZES) + number,
            "org": org,
            "supplier": org * max(SIZES) + number // 2,
            "sku": f"P{rng.randrange(10**4):04}{number:05}",
            "name": f"{rng.choice(['Steel', 'Brass', 'Nylon'])} {word} of {number % 90} mm",
            "tracking": rng.choice(["none", "lot", "serial"]),
            "price": f"{rng.randrange(100)}.{rng.randrange(100):02}",
            "stock": rng.randrange(1000),
        }


def cells_of(page):
    cells = [re.sub(rb"<.*?>", b"", cell) for cell in re.findall(rb"<td.*?</td>", page)]
    if len(cells) < PAGE_SIZE * 6:
        sys.exit(f"a page is not full: {page}")
    return list(map(in_english, cells))


class Kind(NamedTuple):
    """The `paths` of one turn below an organisation, and what must agree in their responses."""

    title: str
    paths: list[str]
    content: Callable[[bytes], object] = cells_of
    sizes: tuple[int, ...] = (100, 20_000)
    has_german: bool = False


KINDS = (
    Kind("First pages", [f"parts?page={x}" for x in range(1, 5)] * 5, cells_of, SIZES[1:], True),
    Kind("Search", [f"parts?q={word}" for word in WORDS] * 5, cells_of, SIZES[1:], True),
    Kind("Totals of a range with half the rows", [f"report?{HALF}"] * 10),
    Kind("Search through a reference", [f"report?q={town}" for town in TOWNS] * 5),
    Kind(
        "Export of half the rows",
        [f"report/-/export.csv?{HALF}"],
        lambda x: x.removeprefix(BOM_UTF8),
    ),
    Kind(
        "Lookup, all labels begin alike", ["report/-/order?_lookup=supplier&q=mil"] * 20, json.loads
    ),
    Kind(
        "Lookup, all have a later word", ["report/-/order?_lookup=supplier&q=ltd"] * 20, json.loads
    ),
)


class Contender:
    """A service with the parts of all organisations, and a member's session."""

    def __init__(self, rig, title, node, sizes):
        self.service = Service(rig, title, node)
        self.url = node.url
        for org, size in enumerate(sizes, 1):
            parts, suppliers = list(parts_of(org, size)), list(suppliers_of(org, size))
            owner = {"org": {"id": org, "name": f"Org {org}"}, "user": "ann"}
            for start in range(0, size, LOAD_BATCH):
                makers = suppliers[start // 2 : (start + LOAD_BATCH) // 2]
                rows = parts[start : start + LOAD_BATCH]
                node.call("/api/load", owner | {"makers": makers, "rows": rows})
        if self.url:
            rig.vacuum(self.url)
        with connection_to(node) as send:
            headers, _ = send(request("POST", "/api/login", None, {"user": "ann"}))
        self._cookie = "; ".join(x.partition(";")[0] for x in headers.get_all("Set-Cookie"))

    def take_turn(self, paths, content):
        """Return the milliseconds of the server and of the database, and the tables shown."""
        turn = self.service.measure([request("GET", x, self._cookie) for x in paths], clients=1)
        cost = 1000 * turn.node / len(paths), 1000 * turn.database / len(paths)
        return cost, [*map(content, turn.bodies)]


def measure(contenders, paths, content, rounds):
    """Return the costs of each round but the first. Their order alternates, against drift."""
    costs = []
    for number in range(rounds + 1):
        order = contenders[::-1] if number % 2 else contenders
        turns = {contender: contender.take_turn(paths, content) for contender in order}
        if any(tables != turns[order[0]][1] for _, tables in turns.values()):
            sys.exit(f"the services disagree on {paths[0]}")
        costs.append({contender: cost for contender, (cost, _) in turns.items()})
    return costs[1:]


def summary(rounds, contender, baseline):
    """Return the median cost of a contender, with the median of its ratios to the baseline."""
    if contender not in rounds[0]:
        return ""
    node, database = (median(costs[contender][part] for costs in rounds) for part in (0, 1))
    times = f"{node:.1f} + {database:.1f}" if contender.url else f"{node:.1f}"
    ratio = median(sum(costs[contender]) / sum(costs[baseline]) for costs in rounds)
    return times if contender is baseline else f"{times} ({ratio:.2f}×)"


def start_contenders(rig, sizes, german):
    url = rig.database("django")
    node = rig.node([sys.executable, HERE / "peer_django.py", url], url)
    yield Contender(rig, "Django", node, sizes)
    for title, program, url, *options in (
        ("Soma, embedded", HERE / "parts.cell", None),
        (GERMAN, german, None, "--data", german.parent / "data"),
        ("Soma on PostgreSQL", HERE / "parts.cell", rig.database("soma")),
    ):
        yield Contender(rig, title, rig.serve(program, url, *options), sizes)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=9, help="the turns of each service")
    parser.add_argument("--small", action="store_true", help="leave out the large organisation")
    parser.add_argument("--only", default="", help="a pattern for the titles of the requests")
    parser.add_argument("--port", type=int, default=26600, help="the first port to try")
    options = parser.parse_args()
    sizes = SIZES[:-1] if options.small else SIZES
    with running_rig(options.port) as rig, TemporaryDirectory() as folder:
        contenders = list(start_contenders(rig, sizes, write_german_program(Path(folder))))
        print_row("Request", "Parts", *(each.service.title for each in contenders), header=True)
        for kind in (kind for kind in KINDS if re.search(options.only, kind.title)):
            taking_part = [x for x in contenders if kind.has_german or x.service.title != GERMAN]
            for size in (size for size in sizes if size in kind.sizes):
                paths = [f"/orgs/{sizes.index(size) + 1}/{path}" for path in kind.paths]
                rounds = measure(taking_part, paths, kind.content, options.rounds)
                cells = (summary(rounds, each, contenders[0]) for each in contenders)
                print_row(kind.title, f"{size:,}", *cells)


if __name__ == "__main__":
    main()
