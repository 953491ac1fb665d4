"""CPU seconds of the edit loop on the reference product, including all child processes.

    python bench/grown/measure.py [STEP ...] [--modules 0 38] [--against OTHER_SOMA]

`check`, `build` and `verify` start with an empty cache. The other steps follow an edit of one leaf
handler, with a warm cache. `migrate` compares that edit with git's HEAD. Linux only.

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
from processes import Server, node_port, wait_for
from serving import TICKS

LEAF = Path("erp/expenses.cell")
REVISION = re.compile(r"\b1\d{4}\b")  # the number that the leaf serves at /api/revision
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


def edit_leaf():
    """Increase the number in the leaf, and return it."""
    text = LEAF.read_text("utf-8")
    revision = int(REVISION.search(text)[0]) + 1
    LEAF.write_text(REVISION.sub(str(revision), text), "utf-8")
    return revision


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


def reload(soma):
    port = node_port()

    def served_revision():
        url = f"http://127.0.0.1:{port}/api/revision"
        time.sleep(0.2)  # the requests count towards the server's time
        with urllib.request.urlopen(url, timeout=LIMIT_SECONDS) as response:
            return int(REVISION.search(response.read().decode())[0])

    command = [soma, "serve", "--watch", "-p", str(port), "--data", "../data"]
    watcher = Server("the watcher", command, port, Path("../serve.log"), LIMIT_SECONDS)
    try:
        wait_for(served_revision, "the first start", 600)
        before = cpu_when_idle(watcher.pid)
        revision = edit_leaf()
        wait_for(lambda: served_revision() == revision, "the reload", 600)
        return tree_cpu(watcher.pid) - before
    finally:
        watcher.stop()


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
    "reload": reload,
    "test": lambda soma: after_edit(soma, "test", "--filter", "deleting an account"),
    "migrate": migrate_check,
    "keystroke": keystroke,
}


def measure(step, soma, project):
    with chdir(project):
        os.environ["SOMA_CACHE_DIR"] = str(CACHE.resolve())
        if step.startswith("verify") and not Path("main.access.toml").exists():
            run(soma, "access", "--write")
        return STEPS[step](soma)


def report(options, modules, folder):
    """Print a line for each step. Each installation has its own project and cache."""
    own, other = folder / "own/project", folder / "other/project"
    grow(own, modules)
    grow(other, modules)
    lines = sum(file.read_text("utf-8").count("\n") for file in own.rglob("*.cell"))
    unit = measure("check", options.against or options.soma, other)
    print(f"{lines:,} lines; a unit is {unit:.2f} s", flush=True)
    for step in options.steps or STEPS:
        seconds = measure(step, options.soma, own)
        line = f"  {step:12}{seconds:8.2f} s{seconds / unit:7.2f} units"
        if options.against and step in options.compare:
            baseline = unit if step == "check" else measure(step, options.against, other)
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
    parser.add_argument("--modules", nargs="+", type=int, default=[0, 38], help="the sizes")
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
    for modules in options.modules:
        with tempfile.TemporaryDirectory(prefix="soma-grown-") as folder:
            report(options, modules, Path(folder))


if __name__ == "__main__":
    main()
