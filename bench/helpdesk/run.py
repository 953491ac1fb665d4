"""The help desk's page of tickets, with its policies and revocable sessions. Requires Linux.

Each of 100 organizations has an owner, who sees all its 50 tickets, and nine customers, who see
their own. Exit status: 1 if a request fails, or if the services' responses differ.
"""

import argparse
import json
import os
import sys
import time
from pathlib import Path
from random import Random

import jwt

from somart.core.http.auth.sessions import SessionSigner
from somart.core.txn.sessions import IDLE_HOURS, MAX_HOURS, Session

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))

from mixed_load import Service, compare, require_agreement  # noqa: E402
from request_costs import running_rig  # noqa: E402

PROGRAM = HERE.parents[1] / "examples" / "helpdesk" / "main.cell"
SECRET = "only-for-this-measurement-0123456789abcdef"
ORGS, USERS, TICKETS = 100, 1000, 5000
SCHEMA = """create table members (org int, member text, role text, primary key (org, member));
    create table revocations (member text primary key);
    create table tickets (id int primary key, org int, author text, title text, body text,
        priority text, due text, assignee text, created_at text,
        status text default 'open');
    create index on tickets (org, id)"""


def data(growth):
    """Return the rows. With a `growth` above 1, former members have written further tickets."""
    return {
        "orgs": [{"id": n, "name": f"Org {n}", "seats": USERS} for n in range(ORGS)],
        "members": [
            {"key_1": n % ORGS, "key_2": f"user{n}", "value": "owner" if n < ORGS else "customer"}
            for n in range(USERS)
        ],
        "tickets": [
            {"id": n, "org": n % ORGS, "author": f"user{n % USERS if n < TICKETS else n}"}
            | {"title": "Help", "body": "Help " * 40, "priority": "normal", "due": None}
            | {"assignee": None, "created_at": "2025-01-01T00:00:00.000Z"}
            for n in range(TICKETS * growth)
        ],
    }


def request_of(n):
    """Return a user's request, with a session cookie for Soma and one for the peer."""
    signer = SessionSigner(SECRET.encode(), "helpdesk", IDLE_HOURS * 3600, MAX_HOURS * 3600)
    session = signer.token(Session(f"user{n}", (), n, int(time.time() * 1000)))
    cookies = f"helpdesk_session={session}; session={jwt.encode({'sub': f'user{n}'}, SECRET)}"
    path = f"/api/v1/orgs/{n % ORGS}/tickets"
    return f"GET {path} HTTP/1.1\r\nHost: localhost\r\nCookie: {cookies}\r\n\r\n".encode()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=2000, help="in each phase")
    parser.add_argument("--port", type=int, default=25500, help="the first port to try")
    parser.add_argument("--growth", type=int, default=1, help="multiplies the number of tickets")
    options = parser.parse_args()
    rows, rng = data(options.growth), Random(1)
    os.environ |= dict.fromkeys(("SECRET_KEY", "PROVIDER_KEY", "FIRST_SUPERUSER_PASSWORD"), SECRET)
    os.environ |= {"FIRST_SUPERUSER": "root@example.com", "PROVIDER_URL": "http://provider.invalid"}
    tables = {
        "members": [[*row.values()] for row in rows["members"]],
        f"tickets ({', '.join(rows['tickets'][0])})": [[*row.values()] for row in rows["tickets"]],
    }
    requests = list(map(request_of, range(USERS)))
    with running_rig(options.port) as rig:
        sql, url = rig.load_sql(rig.database("sql"), SCHEMA, tables), rig.load(PROGRAM, rows)
        services = [
            Service(
                rig, "FastAPI with SQL", rig.node([sys.executable, HERE / "peer.py", sql], sql)
            ),
            Service(rig, "Soma, embedded", rig.serve(PROGRAM)),
            Service(rig, "Soma on PostgreSQL", rig.serve(PROGRAM, url)),
        ]
        for phase in ("After a restart", "Later"):
            compare(phase, services, rng.choices(requests, k=options.requests))
        compare("Customers only", services, rng.choices(requests[ORGS:], k=options.requests))
        require_agreement(services, requests[::7], json.loads)


if __name__ == "__main__":
    main()
