"""Loops and builtins at two sizes, beside plain Python. A linear loop grows about tenfold."""

import json
import re
import sys
from datetime import UTC, date, datetime, timedelta
from decimal import ROUND_HALF_UP, Decimal
from functools import partial
from pathlib import Path
from zoneinfo import ZoneInfo

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from figures import cpu_milliseconds  # noqa: E402
from request_costs import print_row  # noqa: E402

from somac.codegen import generate, load_in_memory  # noqa: E402
from somac.load import load_text  # noqa: E402
from somac.manifest import Manifest  # noqa: E402
from somart import App  # noqa: E402

SIZE = 2000
NOW, BERLIN = datetime.now(UTC), ZoneInfo("Europe/Berlin")


def each(work):
    return lambda n: [work(i) for i in range(n)]


def price(i):
    return (Decimal(i) * Decimal("1.19") / 100).quantize(Decimal("0.01"), ROUND_HALF_UP)


def local_time(i):
    return (NOW + timedelta(milliseconds=i)).astimezone(BERLIN).strftime("%d %b %Y %H:%M")


def sorted_rows(n):
    rows = ({"id": i, "k": f"{i * 7919 % 1000}"} for i in range(n))
    return sorted(sorted(rows, key=lambda row: row["id"]), key=lambda row: row["k"], reverse=True)


LISTS = ("push", "spread", "push_last", "push_if", "reduce", "helper", "in_record", "passed")
MAPS = ("spread", "count", "reduce", "passed")
PLAIN = {
    **{f"list_{name}": each(int) for name in LISTS},
    "list_recursive": each(int),
    "list_completed": each(lambda i: {"qty": i, "note": ""}),
    "map_groups": lambda n: {"all": each(int)(n)},
    **{f"map_{name}": lambda n: {f"{i}": i for i in range(n)} for name in MAPS},
    "string_plus": lambda n: "".join("a line of thirty characters..\n" for _ in range(n)),
    "string_builtins": each(
        lambda i: f" Ann-{i}@Example.org ".replace("-", ".").strip().lower().split("@")
    ),
    "string_regex": each(lambda i: re.search("^[A-Z]+-[0-9]+$", f"AB-{i}")),
    "decimal_math": lambda n: sum(map(price, range(n))),
    "decimal_format": each(lambda i: f"{Decimal(i):,.2f}"),
    "date_format": each(local_time),
    "date_parse": each(lambda i: date.fromisoformat(f"2028-03-1{i % 10}") > date(2000, 1, 1)),
    "json_trip": each(
        lambda i: json.loads(json.dumps({"id": i, "name": "ann", "tags": ["a", "b"]}))
    ),
    "sort_rows": sorted_rows,
}


def main():
    program = load_text((HERE / "loops.cell").read_text()).program
    print_row("CPU ms", f"{SIZE:,}", f"{10 * SIZE:,}", "Growth", "Python", "Ratio", header=True)
    with App(load_in_memory(generate(program, Manifest(), runtime="somart"))) as app:
        for name in sys.argv[1:] or PLAIN:
            run = partial(app.call, "Loops", name)
            if run([10]) != 10:
                sys.exit(f"{name} has a wrong result")
            small, large = (cpu_milliseconds(partial(run, [n])) for n in (SIZE, 10 * SIZE))
            plain = cpu_milliseconds(partial(PLAIN[name], 10 * SIZE))
            cells = f"{small:.1f}", f"{large:.1f}", f"{large / small:.0f}×", f"{plain:.1f}"
            print_row(name, *cells, f"{large / plain:.1f}×")


if __name__ == "__main__":
    main()
