"""CPU seconds of the edit loop on the reference product, including all child processes.

    python bench/grown/measure.py [STEP ...] [--modules 0 38] [--starter] [--against OTHER_SOMA]

`check`, `build` and `verify` start with an empty cache. The other steps follow an edit of one leaf
handler, with a warm cache. `migrate` compares that edit with git's HEAD. Linux only.

`reload-helper` also edits `Orgs.is_admin`, which most policies call, and `reload-record` adds a
field to a stored record. `fastapi` is the reload of a service with as many modules and routes. The
steps that watch also print the wall time from saving the file to the response or the test's result.

`--against` names the `soma` of another installation, which is measured in the same run. A unit is
a cold `check` of the same program by that installation, or else by this one.
"""

import argparse
import json
import os
import re
import resource
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import chdir
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from generator import grow
from peer import write_peer
from processes import Server, node_port, wait_for
from serving import TICKS

LEAF = Path("erp/expenses.cell")
REVISION = re.compile(r"\b1\d{4}\b")  # the number that the leaf serves at /api/revision
ROUTE = re.compile(r'(?:GET|POST|PUT|PATCH|DELETE) "/')
ONE_TEST = ("test", "--filter", "a link works once")
CACHE = Path("../cache")
LIMIT_SECONDS = 3600


def tree_cpu(pid):
    """Return the CPU seconds of a running process and of its descendants, including ended ones."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return sum(map(int, fields[11:15])) / TICKS + sum(map(tree_cpu, children))


def cpu_when_idle(pid):
    """Wait until a process has almost stopped working, and return its `tree_cpu`."""
    while True:
        before = tree_cpu(pid)
        time.sleep(2.5)  # longer than the language server waits before it collects garbage
        if (after := tree_cpu(pid)) - before < 0.2:
            return after


def run(*command):
    """Run a command that must succeed, and return its CPU seconds."""
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    result = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_SECONDS)
    if result.returncode:
        raise SystemExit(f"{' '.join(command)} has failed:\n{result.stdout}{result.stderr}")
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before


def replace(file, old, new):
    text = Path(file).read_text("utf-8")
    assert old in text, f"{file} lacks {old}"
    Path(file).write_text(text.replace(old, new, 1), "utf-8")


def edit_leaf(leaf=None):
    """Increase the number in the leaf, and return it. The starter has it in its main file."""
    leaf = leaf or (LEAF if LEAF.exists() else Path("main.cell"))
    text = leaf.read_text("utf-8")
    revision = int(REVISION.search(text)[0]) + 1
    leaf.write_text(REVISION.sub(str(revision), text), "utf-8")
    return revision


def edit_helper():
    replace("lib/orgs.cell", "?.role == Admin }", "?.role == Admin && org > 0 }")
    return edit_leaf()


def edit_record():
    replace("main.cell", "cell type Draft {", "cell type Draft {\n    colour: String?")
    return edit_leaf()


def write_starter(soma, folder):
    folder.parent.mkdir(exist_ok=True)
    run(soma, "new", str(folder), "--template", "product")
    route = 'on revision() -> Int [GET "/revision", public] { 10000 }'
    replace(folder / "main.cell", "max_length(10000)", "max_length(9000)")
    replace(folder / "main.cell", "on show_note", f"{route}\n    on show_note")


def cold(soma, *words):
    shutil.rmtree(CACHE, ignore_errors=True)
    return run(soma, *words)


def after_edit(soma, *words):
    run(soma, *words)
    edit_leaf()
    return run(soma, *words)


def migrate_check(soma):
    run(soma, "migrate", "--write")
    run("git", "init")
    run("git", "add", ".")
    run("git", "-c", "user.name=bench", "-c", "user.email=bench@example.com", "commit", "-m", "1")
    edit_leaf()
    return run(soma, "migrate", "--check")


def after_saving(command, port, is_current, edit):
    """Return a watcher's CPU seconds and wall time from an `edit` until the result `is_current`."""
    watcher = Server("the watcher", command, port, Path("../watcher.log"), LIMIT_SECONDS)
    try:
        wait_for(lambda: is_current(None), "the first start", 600)
        before = cpu_when_idle(watcher.pid)
        start, revision = time.monotonic(), edit()
        wait_for(lambda: is_current(revision), "the reload", 600)
        return tree_cpu(watcher.pid) - before, time.monotonic() - start
    finally:
        watcher.stop()


def reload(command, edit):
    port = node_port()

    def is_served(revision):
        url = f"http://127.0.0.1:{port}/api/revision"
        time.sleep(0.05)  # the requests count towards the server's time
        with urllib.request.urlopen(url, timeout=LIMIT_SECONDS) as response:
            return revision in (None, int(REVISION.search(response.read().decode())[0]))

    return after_saving([*command, "--port", str(port)], port, is_served, edit)


def reload_soma(soma, edit):
    return reload([soma, "serve", "--watch", "--data", "../data"], edit)


def reload_fastapi(_soma):
    texts = [file.read_text("utf-8") for file in Path().rglob("*.cell")]
    routes = [len(found) for found in map(ROUTE.findall, texts) if found]
    write_peer("../peer", len(routes), sum(routes))
    with chdir("../peer"):
        command = [sys.executable, "-m", "uvicorn", "main:app", "--reload"]
        return reload(command, lambda: edit_leaf(Path("main.py")))


def watched_test(soma):
    def has_passed(revision):
        return Path("../watcher.log").read_text().count("1 passed") == (2 if revision else 1)

    return after_saving([soma, *ONE_TEST, "--watch"], 0, has_passed, edit_leaf)


def unchanged(soma, *words):
    run(soma, *words)
    return run(soma, *words)


def send(server, **message):
    text = json.dumps({"jsonrpc": "2.0", **message})
    server.stdin.write(f"Content-Length: {len(text)}\r\n\r\n{text}".encode())
    server.stdin.flush()


def receive(server):
    head = b"".join(iter(lambda: server.stdout.readline().strip(), b""))
    return json.loads(server.stdout.read(int(re.search(rb"\d+", head)[0])))


def has_error(message):
    diagnostics = message.get("params", {}).get("diagnostics", ())
    return any(diagnostic["severity"] == 1 for diagnostic in diagnostics)


def keystroke(soma):
    """Return the language server's time from the deletion of a letter to the error about it."""
    uri = LEAF.resolve().as_uri()
    text = LEAF.read_text("utf-8")
    opened = {"textDocument": {"uri": uri, "languageId": "soma", "version": 1, "text": text}}
    changed = {
        "textDocument": {"uri": uri, "version": 2},
        "contentChanges": [{"text": text.replace("req.user", "req.use", 1)}],
    }
    command = ["timeout", "600", soma, "lsp"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        try:
            send(server, id=1, method="initialize", params={"capabilities": {}})
            receive(server)
            send(server, method="textDocument/didOpen", params=opened)
            assert not has_error(receive(server))
            before = cpu_when_idle(server.pid)
            send(server, method="textDocument/didChange", params=changed)
            wait_for(lambda: has_error(receive(server)), "the error", 600)
            return tree_cpu(server.pid) - before
        finally:
            server.terminate()


STEPS = {
    "check": lambda soma: cold(soma, "check"),
    "build": lambda soma: cold(soma, "build", "-o", "../dist"),
    "verify": lambda soma: cold(soma, "verify"),
    "verify-edit": lambda soma: after_edit(soma, "verify"),
    "reload": lambda soma: reload_soma(soma, edit_leaf),
    "reload-helper": lambda soma: reload_soma(soma, edit_helper),
    "reload-record": lambda soma: reload_soma(soma, edit_record),
    "fastapi": reload_fastapi,
    "test": lambda soma: after_edit(soma, *ONE_TEST),
    "test-watch": watched_test,
    "test-unchanged": lambda soma: unchanged(soma, *ONE_TEST),
    "migrate": migrate_check,
    "keystroke": keystroke,
}


def measure(step, soma, project):
    """Return the CPU seconds of a step, and its wall time if it has one."""
    with chdir(project):
        os.environ["SOMA_CACHE_DIR"] = str(CACHE.resolve())
        if step.startswith("verify") and not Path("main.access.toml").exists():
            run(soma, "access", "--write")
        result = STEPS[step](soma)
    return result if isinstance(result, tuple) else (result, None)


def report(options, modules, folder):
    """Print a line for each step. Each installation has its own project and cache."""
    own, other = folder / "own/project", folder / "other/project"
    for project in (own, other):
        if modules is None:
            write_starter(options.soma, project)
        else:
            grow(project, modules)
    lines = sum(file.read_text("utf-8").count("\n") for file in own.rglob("*.cell"))
    unit, _ = measure("check", options.against or options.soma, other)
    print(f"{lines:,} lines; a unit is {unit:.2f} s", flush=True)
    for step in options.steps or STEPS:
        if step == "keystroke" and modules is None:
            continue
        seconds, wall = measure(step, options.soma, own)
        line = f"  {step:15}{seconds:8.2f} s{seconds / unit:7.2f} units"
        line += "" if wall is None else f", {wall:.2f} s of wall time"
        if options.against and step in options.compare:
            baseline = unit if step == "check" else measure(step, options.against, other)[0]
            line += f"{seconds / baseline:7.2f} of the other's {baseline:.2f} s"
        print(line, flush=True)


def executable(name):
    if (path := shutil.which(name)) is None:
        raise argparse.ArgumentTypeError(f"'{name}' is not an executable")
    return os.path.abspath(path)


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"default: {' '.join(STEPS)}")
    parser.add_argument("--modules", nargs="*", type=int, default=[0, 38], help="the sizes")
    parser.add_argument("--starter", action="store_true", help="begin with the product starter")
    parser.add_argument(
        "--soma", type=executable, default=Path(sys.executable).with_name("soma").as_posix()
    )
    parser.add_argument("--against", type=executable, metavar="OTHER_SOMA")
    about = "the steps that the other installation runs too; default: all"
    parser.add_argument(
        "--compare", nargs="*", choices=STEPS, default=list(STEPS), metavar="STEP", help=about
    )
    options = parser.parse_args()
    if unknown := set(options.steps) - STEPS.keys():
        parser.error(f"unknown step '{min(unknown)}': choose from {', '.join(STEPS)}")
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # an installation has its bytecode
    sizes = [None, *options.modules] if options.starter else options.modules
    for modules in sizes:
        with tempfile.TemporaryDirectory(prefix="soma-grown-") as folder:
            report(options, modules, Path(folder))


if __name__ == "__main__":
    main()
