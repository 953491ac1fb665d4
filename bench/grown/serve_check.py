"""Build the reference product from cold caches, install it with pip, and serve the loaded data.

    python bench/grown/serve_check.py [--modules 38] [--scale 1] [--backend embedded|postgres]

The installed package serves each backend in turn. The first wrong response ends the script.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path

import httpx

sys.path.append(str(Path(__file__).resolve().parents[1]))

from processes import Server, wait_for

from bench.grown.dataset import ORGANISATIONS, PASSWORD, Dataset, email_of, size_of
from bench.grown.generator import PACKAGE, grow
from bench.grown.loader import load, positive_number
from tests.support.ports import free_port
from tests.support.postgres import PostgresServer

BACKENDS = ["embedded", "postgres"]
SEED = 1
SEARCHED = ["invoice", "market"]
NODE_SECONDS = 900


@contextmanager
def timed(label):
    """Print the CPU time of a block, with that of the processes that have ended in it."""
    cpu_before = sum(os.times()[:4])
    started = time.monotonic()
    yield
    cpu = sum(os.times()[:4]) - cpu_before
    print(f"{label}: {cpu:.1f} s of CPU, {time.monotonic() - started:.1f} s elapsed", flush=True)


def install(project, folder):
    """Build the project, install it in a new environment, and return that one's Python."""
    dist = folder / "dist"
    python = folder / "venv" / "bin" / "python"
    lines = sum(path.read_text("utf-8").count("\n") for path in project.rglob("*.cell"))
    with timed(f"cold build of {lines:,} lines"):
        command = [sys.executable, "-m", "somac", "build", "-o", dist]
        subprocess.run(command, cwd=project, check=True)
    with timed("pip install"):
        subprocess.run([sys.executable, "-m", "venv", folder / "venv"], check=True)
        subprocess.run([python, "-m", "pip", "install", "--quiet", f"{dist}[postgres]"], check=True)
    return python


@contextmanager
def serving(command, folder):
    """Run a node, and yield its URL once it is ready. Show its log after a failure."""
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    node = Server("node", [*command, "--port", str(port)], port, folder / "node.log", NODE_SECONDS)

    def is_ready():
        return node.listens() and httpx.get(f"{url}/__soma/ready", timeout=60).is_success

    try:
        wait_for(is_ready, "the node to be ready", seconds=120)
        yield url
    except Exception:
        print(node.log.read_text("utf-8")[-4_000:], file=sys.stderr)
        raise
    finally:
        node.stop()


@contextmanager
def signed_in(url, org):
    """Yield a function that sends a request as an organisation's owner, and returns the body."""
    with httpx.Client(base_url=f"{url}/api", timeout=60) as client:

        def send(method, path, body=None, status=200):
            response = client.request(method, path, json=body)
            milliseconds = response.elapsed.total_seconds() * 1000
            print(f"  {response.status_code} {milliseconds:6.0f} ms  org {org}: {method} {path}")
            assert response.status_code == status, response.text
            return response.json()

        send("POST", "/login", {"email": email_of(org), "password": PASSWORD})
        yield send


def check_service(url, scale):
    """Compare the responses for the largest organisation with the dataset, and add to its rows."""
    rows = {"notes": [], "invoices": []}
    for slot, row in Dataset(SEED, scale).rows():
        if slot in rows and row["org"] == 1:
            rows[slot].append(row)
    with signed_in(url, 1) as send:
        check_notes(send, rows["notes"])
        check_invoices(send, rows["invoices"])
    with signed_in(url, ORGANISATIONS) as send:
        own_notes = send("GET", f"/orgs/{ORGANISATIONS}/notes")
        assert own_notes["total"] == size_of(ORGANISATIONS, scale).notes
        assert send("GET", "/orgs/1/notes")["total"] == 0
        send("GET", f"/notes/{rows['notes'][0]['id']}", status=404)
        send("GET", f"/invoices/{rows['invoices'][0]['id']}", status=404)
        send("POST", "/orgs/1/notes", {"title": "From a stranger"}, status=403)


def check_notes(send, notes):
    page = send("GET", "/orgs/1/notes")
    assert page["total"] == len(notes)
    assert page["items"][0] == notes[-1]
    for word in SEARCHED:
        prefix = re.compile(rf"\b{word}", re.IGNORECASE)
        matches = [note for note in notes if prefix.search(f"{note['title']} {note['body']}")]
        assert send("GET", f"/orgs/1/notes?q={word}")["total"] == len(matches)
    added = send("POST", "/orgs/1/notes", {"title": "Q3x7 plan"}, status=201)
    assert added["id"] > notes[-1]["id"]
    assert send("GET", "/orgs/1/notes?q=q3x7")["items"] == [added]


def check_invoices(send, invoices):
    assert send("GET", "/orgs/1/invoices")["total"] == len(invoices)
    stored = send("GET", f"/invoices/{invoices[0]['id']}")
    path = f"/clients/{stored['client']}/invoices"
    copy = send("POST", path, {"lines": stored["lines"]}, status=201)
    assert Decimal(copy["total"]) == Decimal(stored["total"]) == invoices[0]["total"]
    issued = sum(invoice["number"] is not None for invoice in invoices)
    assert send("POST", f"/invoices/{copy['id']}/issue")["number"] == f"INV-{issued + 1}"


@contextmanager
def storage(backend, project):
    """Yield the options with which `soma import` and a node use an empty store."""
    if backend == "embedded":
        yield [], ["--data", project / ".soma_data"]
    else:
        with PostgresServer() as server:
            options = ["--database", server.create_database()]
            yield options, options


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--modules", type=int, default=38)
    parser.add_argument("--scale", type=positive_number, default=1)
    parser.add_argument("--backend", choices=BACKENDS, action="append")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        project = folder / "project"
        os.environ["SOMA_CACHE_DIR"] = str(folder / "cache")
        os.environ.pop("SOMA_DATABASE_URL", None)  # or the embedded run would fill that database
        grow(project, options.modules)
        python = install(project, folder)
        for backend in options.backend or BACKENDS:
            with storage(backend, project) as (import_options, node_options):
                with timed(f"{backend}: load"):
                    load(project, import_options, SEED, options.scale)
                # With -I, the package cannot import anything from this checkout.
                with serving([python, "-I", "-m", PACKAGE, *node_options], folder) as url:
                    check_service(url, options.scale)
            print(f"{backend}: all responses are right", flush=True)


if __name__ == "__main__":
    main()
