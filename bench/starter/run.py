"""The product starter, embedded and on PostgreSQL, beside two FastAPI services. Requires Linux.

Times are CPU milliseconds per request of a server and its database, less what they use when idle.
The variable SOMA names another `soma` command. Exit status: 1 if a request fails, or if the
services' responses differ.
"""

import argparse
import json
import sys
import time
from pathlib import Path
from statistics import median
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from mixed_load import CLIENTS, Service  # noqa: E402
from operations import DEFAULT_WORDS, User, Workload  # noqa: E402
from peer import cookie_of  # noqa: E402
from product import create_product, sign_up  # noqa: E402
from request_costs import print_row, running_rig  # noqa: E402

ORGS = 4
REQUESTS_PER_TURN = {1: 40, CLIENTS: 128}
SETTLE_SECONDS = 2
IDLE_SECONDS = 5
PEERS = {"single": "FastAPI, one statement", "usual": "Usual FastAPI"}
TITLES = {
    "create": "Create",
    "edit": "Edit",
    "delete": "Delete",
    "row": "One row",
    "page": "Page",
    "search_few": "Search, 2 matches",
    "search_many": "Search, 40 matches",
    "search_most": "Search, 190 matches",
}


class Cost(NamedTuple):
    """The CPU milliseconds of one request."""

    node: float
    database: float


class Contender:
    """A service with its workload, and the CPU time that it uses in an idle second."""

    def __init__(self, rig, title, node, users, words):
        self.service = Service(rig, title, node)
        self.url = node.url
        self.workload = Workload(users, words)
        self.idle_node = self.idle_database = 0.0

    def take_turn(self, operation, clients):
        """Return the `Cost` of an operation, and its responses without their ids."""
        requests = self.workload.operations[operation](REQUESTS_PER_TURN[clients])
        turn = self.service.measure(requests, clients=clients)
        self.workload.record(operation, turn.bodies)
        node = turn.node - self.idle_node * turn.seconds
        database = turn.database - self.idle_database * turn.seconds
        cost = Cost(1000 * node / len(requests), 1000 * database / len(requests))
        return cost, [json.loads(body or "null", object_hook=without_ids) for body in turn.bodies]


def without_ids(fields):
    """Drop what differs between services. Only the starter dates its notes."""
    own = "id", "org", "author", "created", "edited"
    return {name: value for name, value in fields.items() if name not in own}


def start_peer(rig, style, words):
    names = {org: f"user{org}" for org in range(1, ORGS + 1)}
    tables = {
        "accounts (id)": [[name] for name in names.values()],
        "orgs": [[org, f"Org {org}", name] for org, name in names.items()],
        "members": [[org, name, "admin"] for org, name in names.items()],
    }
    url = rig.load_sql(rig.database(f"peer_{style}"), (HERE / "schema.sql").read_text(), tables)
    node = rig.node([sys.executable, HERE / "peer.py", style, url], url)
    users = [User(cookie_of(name), org) for org, name in names.items()]
    return Contender(rig, PEERS[style], node, users, words)


def start_contenders(rig, words):
    for style in PEERS:
        yield start_peer(rig, style, words)
    program = create_product(rig)
    for title, url in (("Soma, embedded", None), ("Soma on PostgreSQL", rig.database("soma"))):
        node = rig.serve(program, url)
        yield Contender(rig, title, node, [sign_up(node, n) for n in range(ORGS)], words)


def measure_idle(contenders):
    time.sleep(SETTLE_SECONDS)
    clocks = [contender.service.clocks() for contender in contenders]
    time.sleep(IDLE_SECONDS)
    for contender, before in zip(contenders, clocks, strict=True):
        node, database = contender.service.used_since(before)
        contender.idle_node = node / IDLE_SECONDS
        contender.idle_database = database / IDLE_SECONDS


def take_turns(contenders, operation, clients):
    """Return each contender's `Cost` in one round. Exit unless their responses agree."""
    turns = {contender: contender.take_turn(operation, clients) for contender in contenders}
    first, *others = contenders
    for other in others:
        for expected, response in zip(turns[first][1], turns[other][1], strict=True):
            if response != expected:
                titles = f"{first.service.title} and {other.service.title}"
                sys.exit(f"{operation}: {titles} disagree:\n{expected}\n{response}")
    return {contender: cost for contender, (cost, _) in turns.items()}


def measure(contenders, operation, clients, rounds):
    """Return the costs of each round. Their order alternates, so that drift affects all alike."""
    take_turns(contenders, operation, clients)  # this prepares statements and fills caches
    orders = (contenders[::-1] if number % 2 else contenders for number in range(rounds))
    return [take_turns(order, operation, clients) for order in orders]


def summary(rounds, contender, baseline):
    """Return the median cost of a contender, with the median of its ratios to the baseline."""
    node = median(costs[contender].node for costs in rounds)
    database = median(costs[contender].database for costs in rounds)
    times = f"{node:.1f} + {database:.1f}" if contender.url else f"{node:.1f}"
    if contender is baseline:
        return times
    ratio = median(sum(costs[contender]) / sum(costs[baseline]) for costs in rounds)
    return f"{times} ({ratio:.1f}×)"


def compare(contenders, clients, rounds):
    """Print the table for a number of clients."""
    baseline = contenders[0]
    operations = baseline.workload.operations
    measured = {name: measure(contenders, name, clients, rounds) for name in operations}
    take_turns(contenders, "page", 1)  # the totals show whether the deletes have worked
    heading = "One client" if clients == 1 else f"{clients} clients"
    print_row(heading, *(contender.service.title for contender in contenders), header=True)
    for name, title in TITLES.items():
        print_row(title, *(summary(measured[name], each, baseline) for each in contenders))
    print()


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--words", type=int, default=DEFAULT_WORDS, help="in a note; 1200 makes long notes")
    add("--rounds", type=int, default=5, help="the turns of each service; 1 makes a short run")
    add("--clients", type=int, choices=REQUESTS_PER_TURN, help="measure only this load")
    add("--port", type=int, default=26500, help="the first port to try")
    return parser.parse_args()


def main():
    options = parse_options()
    loads = [options.clients] if options.clients else list(REQUESTS_PER_TURN)
    with running_rig(options.port) as rig:
        contenders = list(start_contenders(rig, options.words))
        for contender in contenders:
            # One client gives the notes the same order in every service.
            contender.service.send(list(contender.workload.loading()), clients=1)
        for clients in loads:
            for contender in contenders:
                if contender.url:
                    rig.vacuum(contender.url)
            measure_idle(contenders)
            compare(contenders, clients, options.rounds)
        idle = (f"{1000 * (each.idle_node + each.idle_database):.0f}" for each in contenders)
        print("Idle, in CPU milliseconds per second:", ", ".join(idle))


if __name__ == "__main__":
    main()
