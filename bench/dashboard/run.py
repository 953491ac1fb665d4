"""A dashboard's reports and the SQL views of its slots, beside indexed SQL. Requires Linux.

Times are CPU milliseconds. Those of Soma's reports include the node with HTTP and its database,
and the others are those of the database alone. Exit status: 1 if a result differs.
"""

import argparse
import sys
from datetime import date, timedelta
from pathlib import Path
from random import Random
from statistics import median

import psycopg

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from request_costs import MEASURED_SECONDS, Meter, cpu_seconds, print_row, running_rig  # noqa: E402

# The tables have the names of Soma's views, so that the same queries run on both.
SCHEMA = """
create table shop_customers (id bigint primary key, name text, country text);
create table shop_products (id bigint primary key, name text, category text);
create table shop_orders (id bigint primary key, customer bigint, day date, status text,
    total numeric);
create table shop_lines (id bigint primary key, "order" bigint, product bigint, quantity bigint,
    amount numeric);
create index on shop_orders (customer) include (total);
create index on shop_orders (day) include (customer, total);
create index on shop_lines ("order");
create index on shop_lines (product);
"""
BY_COUNTRY = """select country, count(*), sum(total)
    from shop_orders o join shop_customers c on c.id = o.customer
    where day >= '2028-01-01' and day < '{}' group by 1 order by 3 desc"""
REPORTS = {
    "Sales by month": (
        "/monthly",
        """select extract(month from day), count(*), sum(total) from shop_orders
        group by 1 order by 1""",
    ),
    "The ten best customers": (
        "/top",
        """select customer, count(*), sum(total) from shop_orders
        group by 1 order by 3 desc limit 10""",
    ),
    "A year by the customer's country": (
        "/countries?since=2028-01-01&until=2029-01-01",
        BY_COUNTRY.format("2029-01-01"),
    ),
    "A month by the customer's country": (
        "/countries?since=2028-01-01&until=2028-02-01",
        BY_COUNTRY.format("2028-02-01"),
    ),
    "Lines by category and month, with two joins": (
        "/categories",
        """select category, extract(month from day), count(*), sum(amount) from shop_lines l
        join shop_products p on p.id = l.product join shop_orders o on o.id = l."order"
        group by 1, 2 order by 4 desc""",
    ),
}
PRODUCTS = 200
ROUNDS = 3


def rows(size):
    """Return the rows of each slot. The orders are of one year, and a customer has about ten."""
    rng = Random(1)

    def amount():
        return f"{rng.randint(100, 99999) / 100:.2f}"

    def order(number):
        day = date(2028, 1, 1) + timedelta(number * 366 // size)
        row = {"id": number, "customer": rng.randrange(size // 10), "day": str(day)}
        return row | {"status": rng.choice(["open", "paid"]), "total": amount()}

    def line(number):
        row = {"id": number, "order": number // 3, "product": rng.randrange(PRODUCTS)}
        return row | {"quantity": rng.randint(1, 5), "amount": amount()}

    return {
        "customers": [
            {"id": n, "name": f"Customer {n}", "country": rng.choice(["DE", "FR", "JP", "US"])}
            for n in range(size // 10)
        ],
        "products": [
            {"id": n, "name": f"Product {n}", "category": f"c{n % 8}"} for n in range(PRODUCTS)
        ],
        "orders": list(map(order, range(size))),
        "lines": list(map(line, range(size // 2))),
    }


def as_text(rows):
    return [list(map(str, row)) for row in rows]


def measure_sql(link, sql):
    """Return the result and the milliseconds of a query."""
    start = cpu_seconds(link.info.backend_pid)
    runs = 0
    while not runs or cpu_seconds(link.info.backend_pid) - start < MEASURED_SECONDS:
        result = as_text(link.execute(sql))
        runs += 1
    return result, 1000 * (cpu_seconds(link.info.backend_pid) - start) / runs


def measure_route(meter, path):
    """Return the result and the milliseconds of a request."""
    groups, usage = meter.measure(path)
    return as_text(group.values() for group in groups), usage.ms


def connect(url):
    options = "-c search_path=soma_views,public"
    return psycopg.connect(url, autocommit=True, prepare_threshold=None, options=options)


def compare(name, tables, meters, views):
    """Print a report's median times. The systems take turns, since a machine's speed varies."""
    path, sql = REPORTS[name]
    rounds = []
    for _ in range(ROUNDS):
        expected, peer = measure_sql(tables, sql)
        own = [*(measure_route(meter, path) for meter in meters), measure_sql(views, sql)]
        if any(result != expected for result, _ in own):
            sys.exit(f"{name}: {own} instead of {expected}")
        rounds.append([peer, *(ms for _, ms in own)])
    peer, *times = map(median, zip(*rounds, strict=True))
    print_row(name, f"{peer:.1f}", *(f"{ms:.0f} ({ms / peer:.1f}x)" for ms in times))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--orders", type=int, default=20_000)
    parser.add_argument("--port", type=int, default=26900, help="the first port to try")
    options = parser.parse_args()
    slots = rows(options.orders)
    program = HERE / "main.cell"
    tables = {f"shop_{slot}": [[*row.values()] for row in slots[slot]] for slot in slots}
    with running_rig(options.port) as rig:
        url = rig.load(program, slots)
        peer_url = rig.load_sql(rig.database("sql"), SCHEMA, tables)
        meters = [Meter(rig, rig.serve(program, where)) for where in (None, url)]
        print_row("Report", "SQL", "Embedded", "PostgreSQL", "SQL views", header=True)
        with connect(peer_url) as plain, connect(url) as views:
            for name in REPORTS:
                compare(name, plain, meters, views)


if __name__ == "__main__":
    main()
