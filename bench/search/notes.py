"""The search box of the product starter, beside PostgreSQL's GIN and SQLite's FTS5. Requires Linux.

The notes are those of the reference product's largest organisation. A search returns the newest 20
matches and their total. Times are CPU milliseconds: Soma's of the node with HTTP and of its
database, and the peers' of the database alone. Exit status: 1 if a result differs.
"""

import argparse
import csv
import http.client
import json
import os
import re
import resource
import shutil
import sys
import time
from collections import defaultdict
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode

import apsw
import psycopg

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT), str(ROOT / "bench")]

from request_costs import Meter, cpu_seconds, print_row, running_rig, wait_for  # noqa: E402

from bench.grown.dataset import PASSWORD, Dataset, email_of  # noqa: E402
from bench.grown.generator import write_base  # noqa: E402

ORG = 1
TYPED_WORD = "contract"
PREFIXES = [TYPED_WORD[:length] for length in range(1, len(TYPED_WORD) + 1)]
QUERIES = [*PREFIXES, "the", "new time", "the and"]
REPETITIONS = 10
EDITED_NOTES = 25
FIELDS = "id", "org", "author", "title", "body"
PARENT, CHILDREN_TICKS = 1, slice(13, 15)  # in `process_status`

GIN_TABLE = """create table notes (id bigint primary key, org bigint, author text, title text,
    body text, words tsvector generated always as (to_tsvector('simple', title || ' ' || body))
    stored)"""
GIN_INDEXES = "create index words on notes using gin (words); create index on notes (org, id)"
GIN_MATCHES = f"select id from notes where org = {ORG} and words @@ %s::tsquery"
FTS_SCHEMA = """
create table notes (id integer primary key, org, author, title, body);
create index newest on notes (org, id);
create virtual table words using fts5(title, body, content=notes, content_rowid=id);
create trigger edited after update on notes begin
    insert into words (words, rowid, title, body) values ('delete', old.id, old.title, old.body);
    insert into words (rowid, title, body) values (new.id, new.title, new.body);
end"""
FTS_MATCHES = f"select id from words(?) cross join notes on id = words.rowid where org = {ORG}"
PAGE = """with matches as materialized ({})
    select (select count(*) from matches), id, org, author, title, body
    from (select id from matches order by id desc limit 20) page join notes using (id)
    order by id desc"""


class Figures(NamedTuple):
    """What one system has returned and used. `results` and `search_ms` follow `QUERIES`."""

    results: list
    search_ms: list
    edit_ms: float
    edit_bytes: float
    disk_bytes: int


def write_rows(folder, scale):
    """Write the organisation's notes to notes.jsonl, and what they refer to into tenant/."""
    slots = defaultdict(list)
    for slot, row in takewhile(lambda pair: pair[0] != "clients", Dataset(1, scale).rows()):
        if slot == "accounts" or row.get("org", row.get("id")) == ORG:
            slots[slot].append(row)
    (folder / "notes.jsonl").write_text("\n".join(map(json.dumps, slots.pop("notes"))))
    (folder / "tenant").mkdir()
    for slot, rows in slots.items():
        with (folder / "tenant" / f"{slot}.csv").open("w", newline="") as file:
            writer = csv.DictWriter(file, list(rows[0]))
            writer.writeheader()
            writer.writerows(rows)


def load(rig, options):
    """Create the project, and import its rows into both stores."""
    if options.project:
        shutil.copytree(options.project, rig.folder / "product")
    else:
        write_base(rig.folder / "product")
    write_rows(rig.folder, options.scale)
    for storage in (), ("--database", rig.database("soma")):
        rig.soma("import", "product", "tenant", "--defer-rules", *storage)
        rig.soma("import", "product", "notes.jsonl", *storage)
        if not storage:
            (rig.folder / "product" / ".soma_data").rename(rig.folder / "data")


def edits(notes):
    """Return the ids and bodies that add a word to some notes, and then remove it again."""
    edited = notes[:: max(1, len(notes) // EDITED_NOTES)]
    return [(note["id"], note["body"] + word) for word in (" zebra", "") for note in edited]


def measure_edits(notes, edit, seconds, written):
    """Return the milliseconds and the bytes of one edit, given the two counters."""
    changes = edits(notes)
    for change in changes:  # the first change of a page after a checkpoint logs all of it
        edit(*change)
    bytes_before, seconds_before = written(), seconds()
    for change in changes:
        edit(*change)
    elapsed = seconds() - seconds_before
    return 1000 * elapsed / len(changes), (written() - bytes_before) / len(changes)


def measure_searches(search, seconds):
    """Return the results and the milliseconds of a peer's searches."""
    results, times = [], []
    for query in QUERIES:
        rows = search(query)
        results.append((rows[0][0] if rows else 0, [row[1] for row in rows]))
        before = seconds()
        for _ in range(REPETITIONS):
            search(query)
        times.append(1000 * (seconds() - before) / REPETITIONS)
    return results, times


def wal_bytes(rig):
    return int(rig.admin.execute("select pg_current_wal_insert_lsn() - '0/0'").fetchone()[0])


def file_bytes(pid):
    """Return how much a process has written to files."""
    return int(re.search(r"wchar: (\d+)", Path(f"/proc/{pid}/io").read_text())[1])


def database_bytes(rig, name):
    size = "select pg_database_size(%s) - pg_database_size('template1')"
    return rig.admin.execute(size, [name]).fetchone()[0]


def load_gin(rig, notes):
    rig.admin.execute("drop database if exists gin")
    rows = [[note[field] for field in FIELDS] for note in notes]
    url = rig.load_sql(rig.database("gin"), GIN_TABLE, {"notes": rows})
    return rig.load_sql(url, GIN_INDEXES, {})


def measure_gin(rig, notes):
    url = load_gin(rig, notes)
    disk_bytes = database_bytes(rig, "gin")
    with psycopg.connect(url, autocommit=True, prepare_threshold=None) as link:
        link.execute("set enable_seqscan = off; set enable_indexscan = off")  # so that GIN is used

        def search(query):
            return link.execute(
                PAGE.format(GIN_MATCHES), [query.replace(" ", " & ") + ":*"]
            ).fetchall()

        def edit(note_id, body):
            link.execute("update notes set body = %s where id = %s", [body, note_id])

        seconds = partial(cpu_seconds, link.info.backend_pid)
        searches = measure_searches(search, seconds)
        edit_costs = measure_edits(notes, edit, seconds, partial(wal_bytes, rig))
    return Figures(*searches, *edit_costs, disk_bytes)


def measure_fts(rig, notes):
    path = rig.folder / "fts.db"
    path.unlink(missing_ok=True)
    link = apsw.Connection(str(path))
    with link:
        link.execute(FTS_SCHEMA)
        link.executemany("insert into notes values (:id, :org, :author, :title, :body)", notes)
        link.execute("insert into words (words) values ('rebuild')")
    link.pragma("journal_mode", "wal")
    link.pragma("cache_size", -128 * 1024)
    disk_bytes = path.stat().st_size

    def search(query):
        return link.execute(PAGE.format(FTS_MATCHES), [f"{query}*"]).fetchall()

    def edit(note_id, body):
        link.execute("update notes set body = ? where id = ?", [body, note_id])

    searches = measure_searches(search, time.process_time)
    edit_costs = measure_edits(notes, edit, time.process_time, partial(file_bytes, "self"))
    link.close()
    return Figures(*searches, *edit_costs, disk_bytes)


def log_in(node):
    """Return the header with the session of the organisation's owner."""
    link = http.client.HTTPConnection("127.0.0.1", node.server.port)
    credentials = json.dumps({"email": email_of(ORG), "password": PASSWORD})
    link.request("POST", "/api/login", credentials, {"Content-Type": "application/json"})
    return {"Cookie": link.getresponse().headers["Set-Cookie"].split(";")[0]}


def measure_soma(rig, notes, url):
    node = rig.serve(rig.folder / "product" / "main.cell", url)
    meter, cookie = Meter(rig, node), log_in(node)
    results, times = [], []
    for query in QUERIES:
        path = f"/api/orgs/{ORG}/notes?{urlencode({'q': query})}"
        page, usage = meter.measure(path, None, cookie, least=REPETITIONS)
        results.append((page["total"], [note["id"] for note in page["items"]]))
        times.append(usage.ms)

    def edit(note_id, body):
        node.call(f"/api/notes/{note_id}", {"body": body}, cookie, "PATCH")

    written = partial(wal_bytes, rig) if url else partial(file_bytes, node.server.pid)
    edit_costs = measure_edits(notes, edit, meter.cpu_seconds, written)
    node.server.stop()
    if url:
        disk_bytes = database_bytes(rig, "soma")
    else:
        disk_bytes = sum(path.stat().st_size for path in (rig.folder / "data").rglob("*"))
    return Figures(results, times, *edit_costs, disk_bytes)


def all_cpu_seconds(rig):
    """Return the CPU time of the commands and nodes that have ended, and of their sessions."""
    sessions = "select from pg_stat_activity where datname <> 'postgres'"
    wait_for(lambda: not rig.admin.execute(sessions).rowcount, "the sessions to end")
    time.sleep(1)  # until the server has reaped them
    server = process_status(rig.admin.info.backend_pid)[PARENT]
    ticks = sum(map(int, process_status(server)[CHILDREN_TICKS]))
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return children.ru_utime + children.ru_stime + ticks / os.sysconf("SC_CLK_TCK")


def process_status(pid):
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


def report_restore(rig, notes):
    """Compare a restore and the first start with loading the notes and building GIN."""

    def seconds_of(action, *arguments):
        before = all_cpu_seconds(rig)
        action(*arguments)
        return all_cpu_seconds(rig) - before

    def start():
        rig.serve(rig.folder / "product" / "main.cell", url).server.stop()

    rig.soma("backup", "--database", rig.url_of("soma"), "-o", "backup.json")
    rig.admin.execute("drop database if exists restored")
    url = rig.database("restored")
    restore = seconds_of(rig.soma, "restore", "backup.json", "--database", url)
    first_start = seconds_of(start)
    gin = seconds_of(load_gin, rig, notes)
    print(
        f"\nA restore until ready on PostgreSQL: {restore:.1f} s, a start of {first_start:.1f} s,"
        f" against {gin:.1f} s with GIN ({(restore + first_start) / gin:.1f}x)"
    )


def print_figures(name, matches, values):
    gin, on_postgres, fts, embedded = values
    cells = []
    for peer, own in (gin, on_postgres), (fts, embedded):
        cells += [f"{peer:.1f}", f"{own:.1f} ({own / peer:.1f}x)"]
    print_row(name, matches, *cells)


def report(systems, note_count):
    print_row("", "Matches", "GIN", "Soma on PostgreSQL", "FTS5", "Soma, embedded", header=True)
    for at, query in enumerate(QUERIES):
        expected, *others = (system.results[at] for system in systems)
        if any(result != expected for result in others):
            sys.exit(f"{query}: {others} instead of {expected}")
        print_figures(f"`{query}`, ms", f"{expected[0]:,}", [x.search_ms[at] for x in systems])
    print_figures("A one-word edit, ms", "", [x.edit_ms for x in systems])
    print_figures("Its WAL or file writes, KB", "", [x.edit_bytes / 1000 for x in systems])
    print_figures("Disk per note, KB", "", [x.disk_bytes / note_count / 1000 for x in systems])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scale", type=float, default=1, help="a factor for the 10,000 notes")
    parser.add_argument("--project", type=Path, help="another version of the product starter")
    parser.add_argument("--keep", type=Path, help="a folder whose loaded data later runs reuse")
    parser.add_argument("--port", type=int, default=26700, help="the first port to try")
    options = parser.parse_args()
    with running_rig(options.port, options.keep) as rig:
        if not (rig.folder / "product").exists():
            load(rig, options)
        notes = list(map(json.loads, (rig.folder / "notes.jsonl").read_text().splitlines()))
        systems = [
            measure_gin(rig, notes),
            measure_soma(rig, notes, rig.url_of("soma")),
            measure_fts(rig, notes),
            measure_soma(rig, notes, None),
        ]
        report(systems, len(notes))
        report_restore(rig, notes)


if __name__ == "__main__":
    main()
