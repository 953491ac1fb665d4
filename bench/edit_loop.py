"""CPU seconds of reloads and commands after ordinary edits, beside Django's reload. Linux only.

    python bench/edit_loop.py [PROGRAM ...] [--soma OTHER_SOMA] [--only reloads|commands]

A reload is measured from saving to the first response of the new version, in all processes. Each
edit also increases a number that a route returns, by which the benchmark knows that response.
Django has twelve models with their admin pages, forms and list views, and gets the same edits.

Each command has run before, and runs again in a new process after a further edit.
"""

import argparse
import os
import shutil
import sys
import tempfile
import time
import urllib.request
from contextlib import chdir
from pathlib import Path
from statistics import median

sys.path.append(str(Path(__file__).resolve().parent / "grown"))

from django_project import DJANGO_EDITS, write_django_project
from generator import grow
from measure import ONE_TEST, cpu_when_idle, edit_leaf, executable, replace, run, tree_cpu
from processes import Server, node_port, wait_for

REVISION = 'cell Revision { on served_revision() -> Int [GET "/served", public] { 10000 } }\n'
ADDED_ROUTE = 'on added(n: Int) -> Int [GET "/added/{n}"] { n + 1 }\n    '
EDITS = {
    "starter": {
        "message": ("main.cell", "There is no such note.", "No such note."),
        "column": ("main.cell", "title, body\n", "id, title, body\n"),
        "helper": ("lib/orgs.cell", "?.role == Admin }", "?.role == Admin && org > 0 }"),
        "route": ("main.cell", "on show_note", f"{ADDED_ROUTE}on show_note"),
        "field": ("main.cell", "cell type Draft {", "cell type Draft {\n    colour: String?"),
    },
    "rentals": {
        "message": ("lib/repairs.cell", "Only staff can do this.", "Only our staff can do this."),
        "column": ("lib/office.cell", "street, postcode, city", "id, street, postcode, city"),
        "helper": ("lib/estate.cell", ".name}, {unit.name}", ".name}: {unit.name}"),
        "route": ("lib/estate.cell", "on lease_of", f"{ADDED_ROUTE}on lease_of"),
        "field": ("lib/estate.cell", "    floor: Int = 0", "    floor: Int = 0\n    wing: Int = 0"),
    },
    "grown": {  # it has no pages
        "message": ("erp/expenses.cell", "That is too much.", "That is far too much."),
        "helper": ("lib/orgs.cell", "?.role == Admin }", "?.role == Admin && org > 0 }"),
        "route": ("erp/expenses.cell", "on browse", f"{ADDED_ROUTE}on browse"),
        "field": ("erp/expenses.cell", "day: Date,", "day: Date, receipt: String?,"),
    },
}
COMMANDS = {
    "check": ("check",),
    "one test": ONE_TEST,
    "access --write": ("access", "--write"),
    "build": ("build", "-o", "../dist"),
    "migrate --write": ("migrate", "--write"),
}


def write_program(name, soma, folder):
    if name == "starter":
        run(soma, "new", str(folder), "--template", "product")
    elif name == "rentals":
        shutil.copytree(Path(__file__).resolve().parents[1] / "examples" / "rentals", folder)
    else:
        grow(folder, 38)
    (folder / "revision.cell").write_text(REVISION)
    replace(folder / "main.cell", "use lib::orgs\n", "use lib::orgs\nuse revision\n")


def reloads(command, port, edits, leaf):
    """Start a watcher, and return its CPU seconds for each of some edits."""

    def is_served(revision):
        time.sleep(0.05)  # the requests count towards the server's time
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/served", timeout=600) as response:
            return revision in response.read().decode()

    seconds = {}
    watcher = Server("the watcher", command, port, Path("../watcher.log"))
    try:
        wait_for(lambda: is_served("10000"), "the first start", 600)
        for name, edit in edits.items():
            before = cpu_when_idle(watcher.pid)
            replace(*edit)
            revision = str(edit_leaf(Path(leaf)))
            wait_for(lambda: is_served(revision), f"the reload after a {name}", 600)  # noqa: B023
            seconds[name] = tree_cpu(watcher.pid) - before
    finally:
        watcher.stop()
    return seconds


def django_reloads(folder, port):
    write_django_project(folder)
    with chdir(folder):
        command = [sys.executable, "manage.py", "runserver", f"127.0.0.1:{port}"]
        return reloads(command, port, DJANGO_EDITS, "shop/revision.py")


def commands(soma, edits):
    """Return the CPU seconds of each command. A migration follows a new field."""
    run(soma, "migrate", "--write")
    run("git", "init")
    run("git", "add", ".")
    run("git", "-c", "user.name=bench", "-c", "user.email=bench@example.com", "commit", "-m", "1")
    seconds = {}
    file, message, _ = edits["message"]
    for name, words in COMMANDS.items():
        if words[0] == "migrate":
            replace(*edits["field"])
        else:
            run(soma, *words)
            replace(file, message, f"{message} Sorry.")
        seconds[name] = run(soma, *words)
    return seconds


def show(title, seconds, django=None):
    figures = (
        f"{name} {x:.2f}" + (f" ({x / django:.1f}×)" if django else "")
        for name, x in seconds.items()
    )
    print(f"{title:18}", ", ".join(figures), flush=True)


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("programs", nargs="*", choices=EDITS, help="default: all")
    parser.add_argument("--soma", type=executable, default=f"{Path(sys.executable).parent}/soma")
    parser.add_argument("--only", choices=("reloads", "commands"))
    parser.add_argument("--port", type=int, default=node_port())
    options = parser.parse_args()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # an installation has its bytecode
    with tempfile.TemporaryDirectory(prefix="soma-edit-loop-") as name:
        folder, soma, port = Path(name), options.soma, options.port
        os.environ["SOMA_CACHE_DIR"] = str(folder / "cache")
        if options.only != "commands":
            show("Django reloads", django := django_reloads(folder / "django", port))
        steps = [options.only] if options.only else ["reloads", "commands"]
        for program in options.programs or EDITS:
            for step in steps:
                project = folder / f"{program}-{step}" / "app"
                project.parent.mkdir()
                write_program(program, soma, project)
                with chdir(project):
                    if step == "commands":
                        show(f"{program} {step}", commands(soma, EDITS[program]))
                        continue
                    command = [soma, "serve", "--watch", "--data", "../data", "--port", str(port)]
                    seconds = reloads(command, port, EDITS[program], "revision.cell")
                show(f"{program} {step}", seconds, median(django.values()))


if __name__ == "__main__":
    main()
