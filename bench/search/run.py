"""A search box, totals under a policy, links and a join, beside indexed SQL. Requires Linux.

Times are CPU milliseconds. Soma's are those of the node with HTTP and of its database, and SQL's
those of the database alone. Exit status: 1 if a result differs.
"""

import argparse
import http.client
import sys
from itertools import accumulate, product
from pathlib import Path
from random import Random

import psycopg

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from request_costs import Meter, cpu_seconds, print_row, running_rig  # noqa: E402

SCHEMA = """
create table customers (id bigint primary key, country text);
create table labels (ticket bigint, label bigint, primary key (ticket, label));
create table tickets (id bigint primary key, org bigint, customer bigint, status text, title text,
    amount numeric);
create index on labels (label, ticket);
create index on tickets (org, status) include (amount);
create index on tickets (customer);
create index on tickets using gin (to_tsvector('simple', title));
"""
MATCHING = "select id from tickets where to_tsvector('simple', title) @@ '{}' order by id desc"
LABELLED = "id in (select ticket from labels where label = {})"
QUERIES = {
    "A word's prefix": ("/search?q=invo", MATCHING.format("invo:*")),
    "With a word of every row": ("/search?q=the+invo", MATCHING.format("the & invo:*")),
    "A tenant's total by a filter": (
        "/filtered?org=3",
        "select count(*) from tickets where org = 3",
    ),
    "A tenant's total by a policy": ("/total", "select count(*) from tickets where org = 3"),
    "Its sums by status": (
        "/sums",
        "select count(*), sum(amount) from tickets where org = 3 group by status order by status",
    ),
    "Two tags through links": (
        "/labelled?wanted=1&wanted=20",
        f"""select id from tickets where {LABELLED.format(1)} and {LABELLED.format(20)}
        order by id desc limit 20""",
    ),
    "A count by a joined row's field": (
        "/joined?country=DE",
        "select count(*) from tickets t join customers c on c.id = t.customer where country = 'DE'",
    ),
    "A substring": (
        "/substring?q=nvoic",
        "select count(*) from tickets where title ilike '%nvoic%'",
    ),
}
REPETITIONS = 20


def rows(size):
    """Return the rows of each slot. Five titles have the word `invoice`, and all have `the`."""
    rng = Random(1)
    words = list(map("".join, product(["ba", "ce", "di", "fo", "gu", "ha", "ki", "lo"], repeat=4)))
    weights = list(accumulate(1 / rank for rank in range(1, len(words) + 1)))

    def ticket(number):
        title = ["The", *rng.choices(words, cum_weights=weights, k=5)]
        if number % (size // 5) == 0:
            title.append("invoice")
        row = {"id": number, "org": rng.randint(1, 10), "customer": rng.randint(1, size // 10)}
        row["status"] = rng.choices(["open", "pending", "closed"], [1, 1, 8])[0]
        return row | {"title": " ".join(title), "amount": f"{rng.randint(100, 99999) / 100:.2f}"}

    countries = ["DE", "FR", "US", "US", "JP"]
    links = {
        (rng.randint(1, size // 2), int(rng.paretovariate(0.6)) % 50) for _ in range(size // 2)
    }
    return {
        "customers": [{"id": n + 1, "country": rng.choice(countries)} for n in range(size // 10)],
        "labels": [{"ticket": ticket, "label": label} for ticket, label in sorted(links)],
        "tickets": [ticket(number + 1) for number in range(size)],
    }


def measure_sql(url):
    """Return the first column and the milliseconds of each query."""
    measured = []
    with psycopg.connect(url, autocommit=True, prepare_threshold=None) as link:
        for _, sql in QUERIES.values():
            result = [row[0] for row in link.execute(sql)]
            before = cpu_seconds(link.info.backend_pid)
            for _ in range(REPETITIONS):
                link.execute(sql)
            seconds = cpu_seconds(link.info.backend_pid) - before
            measured.append((result, 1000 * seconds / REPETITIONS))
    return measured


def measure(rig, node):
    """Return the result and the usage of each query, and stop the node."""
    login = http.client.HTTPConnection("127.0.0.1", node.server.port)
    login.request("POST", "/login?org=3")
    cookie = {"Cookie": login.getresponse().headers["Set-Cookie"].split(";")[0]}
    meter, measured = Meter(rig, node), []
    for path, _ in QUERIES.values():
        for _ in range(REPETITIONS // 2):  # a statement that keeps missing is then skipped
            node.call(path, None, cookie)
        measured.append(meter.measure(path, None, cookie))
    node.server.stop()
    return measured


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tickets", type=int, default=100_000)
    parser.add_argument("--port", type=int, default=26700, help="the first port to try")
    options = parser.parse_args()
    slots, program = rows(options.tickets), HERE / "main.cell"
    tables = {slot: [[*row.values()] for row in values] for slot, values in slots.items()}
    with running_rig(options.port) as rig:
        sql = measure_sql(rig.load_sql(rig.database("sql"), SCHEMA, tables))
        for row in slots["labels"]:
            row |= {"key_1": row["ticket"], "key_2": row["label"]}
        url = rig.load(program, slots)
        measured = [measure(rig, rig.serve(program, where)) for where in (None, url)]
    print_row("Query", "SQL", "Embedded", "PostgreSQL", "Rows sent", header=True)
    for name, (expected, peer), *own in zip(QUERIES, sql, *measured, strict=True):
        if any(expected not in (result, [result]) for result, _ in own):
            sys.exit(f"{name}: {own} instead of {expected}")
        times = (f"{usage.ms:.1f} ({usage.ms / peer:.1f}x)" for _, usage in own)
        print_row(name, f"{peer:.1f}", *times, f"{own[-1][1].rows:.0f}")


if __name__ == "__main__":
    main()
