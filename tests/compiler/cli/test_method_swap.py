"""`serve --watch` gives its server new methods if that equals a restart, and else restarts it."""

import os
import re
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from inspect import iscode, isfunction, unwrap
from pathlib import Path

import pytest

from somac.cli.pipeline.compile_pipeline import compile_program, read_runnable
from somac.cli.run_commands.method_code import new_code_of
from somac.cli.run_commands.method_edit import method_edit
from somac.cli.run_commands.pinned_methods import pinned_methods
from tests.support.commands import run_soma
from tests.support.nodes import ServedNode
from tests.support.waiting import WAIT_SECONDS, wait_until

SWAPPED, RESTARTED = "reloaded without a restart", "restarting"

PATIENT_WATCHER = """import sys
from somac.cli import run_command
from somac.cli.base import file_watcher
from somac.cli.run_commands import method_swap

def is_idle(swapper, is_idle=method_swap._MethodSwapper._is_idle):
    if not (answer := is_idle(swapper)):
        print("the edit waits", file=sys.stderr, flush=True)
    return answer

file_watcher.POLL_SECONDS = 0.02
method_swap._REPLY_SECONDS = 60
method_swap.IDLE_WAIT_SECONDS = float(sys.argv[1])
method_swap._MethodSwapper._is_idle = is_idle
options = [word for word in sys.argv[2:] if word != "--quiet"]  # failed requests are logged
sys.exit(run_command(["serve", "../app.cell", "--watch", *options]))
"""


class Watcher(ServedNode):
    """Serves `app.cell`. An edit waits for up to `patience` seconds for a moment without calls."""

    def __init__(self, folder, text, url=None, patience=WAIT_SECONDS):
        self._folder = folder
        self._edits = 0
        (folder / "app.cell").write_text(text)
        super().__init__(folder, "watcher", url, command=["-c", PATIENT_WATCHER, str(patience)])

    def __enter__(self):
        return self.wait_ready()

    def __exit__(self, *error):
        self.stop()  # a killed watcher would leave its server behind
        super().__exit__(*error)

    def save(self, old, new, name="app.cell"):
        """Replace a file at once, so that the watcher never reads half of it."""
        text = (self._folder / name).read_text()
        assert old in text
        (self._folder / "saving").write_text(text.replace(old, new))
        (self._folder / "saving").replace(self._folder / name)

    def outcome(self):
        """Return what the watcher says about the next edit, once its server is ready."""
        outcomes = wait_until(
            lambda: re.findall(r" changed: (.*)\n", self.log)[self._edits :], lambda: self.log
        )
        self._edits += 1
        starts = 1 + self.log.count(RESTARTED)
        wait_until(lambda: self.log.count("listening on http") == starts, "the server starts")
        self.wait_ready()
        return outcomes[0]

    def edit(self, old, new, name="app.cell"):
        self.save(old, new, name)
        return self.outcome()


SHOP = """cell Shop {
    face {
        signal visit()
        signal labels()
        signal audit()
        signal share(n: Int)
    }
    memory {
        visits: Map<String, Int> [ephemeral, local, public]
        notes: Map<String, String> [persistent]
    }
    SCALE
    policy "nobody reads notes" for note in notes { note == caller.user }
    on visit() [public] {
        visits.set("all", (visits.get("all") ?? 0) + 1)
        visits.get("all")
    }
    on labels() [public] { [1, 2] |> map(n => "old {n} {suffix()}") }
    on suffix() { "first" }
    on audit() [public, bypass_policies] { "audit 1: {len(notes.values)}" }
    on share(n: Int) [public] {
        100 / n
    }
}
"""


@pytest.mark.slow
@pytest.mark.parametrize("scale", ["", "scale { replicas: 3 }"], ids=["standalone", "lone member"])
def test_a_swap_keeps_the_process_and_runs_the_new_code(tmp_path, scale):
    with Watcher(tmp_path, SHOP.replace("SCALE", scale)) as node:

        def builds():
            return set(re.findall(r"build ([0-9a-f]{8})", str(node.get("/__soma/state"))))

        assert (node.call("visit"), node.call("audit")) == (1, "audit 1: 0")
        assert node.call("labels") == ["old 1 first", "old 2 first"]
        assert len(builds()) == 1

        assert node.edit('"first"', '"second"') == SWAPPED
        assert node.edit('"old ', '"new ') == SWAPPED
        assert node.edit("audit 1", "audit 2") == SWAPPED

        assert node.call("labels") == ["new 1 second", "new 2 second"]
        assert (node.call("visit"), node.call("audit")) == (2, "audit 2: 0")
        assert node.log.count("listening on http") == 1
        wait_until(lambda: len(builds()) == 4, "the dashboard lists each build")


@pytest.mark.slow
def test_errors_show_the_lines_of_the_new_source(tmp_path):
    with Watcher(tmp_path, SHOP.replace("SCALE", "")) as node:

        def failure():
            start = len(node.log)
            assert node.request("POST", "/share", {"n": 0}).body == {"error": "division by zero"}
            return wait_until(lambda: re.search(r" at (.*)\n", node.log[start:]), "a location")[1]

        assert "app.cell:22:9" in failure()
        assert node.edit("cell Shop {", "// Only the lines move.\ncell Shop {") == SWAPPED
        assert "app.cell:23:9" in failure()
        longer = '{\n        let word = "first"\n        let same = word\n        same\n    }'
        assert node.edit('{ "first" }', longer) == SWAPPED  # it moves the later Python lines too
        assert "app.cell:27:9" in failure()
        assert node.edit("100 / n", "let total = 200\n        total / n") == SWAPPED
        assert "app.cell:28:9" in failure()
        assert "total / n" in failure()


# --- calls in flight ------------------------------------------------------------------------------

WAITING = """cell Slow {
    face {
        signal version()
        signal both()
        signal enqueue()
        signal result()
        signal feed()
    }
    memory { results: Map<String, String> [persistent] }
    on version() { "v1" }
    on both() {
        let before = version()
        http_request("GET", "GATE")
        "{before} {version()}"
    }
    on enqueue() { later job() }
    on job() { results.set("job", both()) }
    on result() { results.get("job") }
    on feed() { sse("news") }
    on announce() { publish("news", 1) }
}
"""


@contextmanager
def gate():
    """Yield the URL of a server that holds requests, and the events of its arrival and opening."""
    has_arrived, is_open = threading.Event(), threading.Event()

    class Holding(BaseHTTPRequestHandler):
        def do_GET(self):
            has_arrived.set()
            is_open.wait(WAIT_SECONDS)
            self.send_response(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Holding) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/", has_arrived, is_open
        finally:
            is_open.set()
            server.shutdown()


@pytest.mark.slow
@pytest.mark.parametrize("handler", ["both", "enqueue"], ids=["request", "job"])
def test_a_waiting_call_ends_in_its_version_before_the_swap(tmp_path, handler):
    with (
        gate() as (url, has_arrived, is_open),
        Watcher(tmp_path, WAITING.replace("GATE", url)) as node,
        ThreadPoolExecutor() as pool,
    ):
        call = pool.submit(node.call, handler)
        assert has_arrived.wait(WAIT_SECONDS)
        node.save("v1", "v2")
        node.wait_for_log("the edit waits")
        is_open.set()
        assert node.outcome() == SWAPPED
        assert (call.result() or node.call("result")) == "v1 v1"
        assert node.call("both") == "v2 v2"


@pytest.mark.slow
def test_a_call_that_goes_on_waiting_causes_a_restart_and_ends_in_its_version(tmp_path):
    with (
        gate() as (url, has_arrived, is_open),
        Watcher(tmp_path, WAITING.replace("GATE", url), patience=0.02) as node,
        ThreadPoolExecutor() as pool,
    ):
        call = pool.submit(node.call, "both")
        assert has_arrived.wait(WAIT_SECONDS)
        node.save("v1", "v2")
        node.wait_for_log("stopping")
        is_open.set()
        assert node.outcome() == RESTARTED
        assert (call.result(), node.call("both")) == ("v1 v1", "v2 v2")

        with node.connect() as stream:
            stream.request("GET", "/feed")
            with stream.getresponse() as events:
                assert events.status == 200
                assert node.edit("v2", "v3") == RESTARTED


# --- what only a restart takes --------------------------------------------------------------------

STARTED = """setting GREETING: String = "hello"

cell Shop {
    face {
        signal seeded()
        signal greet()
        signal rate()
        signal note()
    }
    memory { prices: Map<String, Int> [persistent] }
    on init() { prices.set("tea", first_price()) }
    on first_price() { 10 }
    on seeded() { prices.get("tea") }
    on greet() { "{GREETING} 1" }
    on rate() [python("rates:rate")]
    on note() { read_file("notes.txt") }
}
"""


@pytest.mark.slow
def test_a_server_restarts_for_what_it_has_done_or_read_at_its_start(tmp_path):
    (tmp_path / "rates.py").write_text("def rate(): return 1\n")
    with Watcher(tmp_path, STARTED) as node:
        assert node.edit("{ 10 }", "{ 20 }") == RESTARTED
        assert (node.call("seeded"), node.call("rate")) == (20, 1)

        (tmp_path / ".env").write_text("GREETING=hi\n")
        assert node.edit('} 1"', '} 2"') == RESTARTED
        assert node.call("greet") == "hi 2"

        assert node.edit('} 2"', "} 3").startswith("still serving")
        node.save("return 1", "return 22", "rates.py")  # not watched during a syntax error
        assert node.edit("} 3", '} 3"') == RESTARTED
        assert node.call("rate") == 22

        # Sessions are confirmed differently in a program whose effects cannot be rolled back.
        assert node.edit('read_file("notes.txt")', 'write_file("notes.txt", "")') == RESTARTED
        assert node.edit('} 3"', '} 4"') == SWAPPED
        assert node.call("greet") == "hi 4"


@pytest.mark.slow
def test_an_edit_restarts_a_server_that_has_ended(tmp_path):
    with Watcher(tmp_path, 'cell Shop { face { signal f() } on f() { "v1" } }') as node:
        children = Path(f"/proc/{node.process.pid}/task/{node.process.pid}/children")
        os.kill(int(children.read_text()), signal.SIGKILL)
        wait_until(lambda: not children.read_text(), "the watcher has seen its server end")
        node.save("v1", "v2")
        wait_until(lambda: node.log.count("listening on http") == 2, "a new server starts")
        assert f"changed: {RESTARTED}" in node.log


PROVED = """cell Stock {
    face { signal add() signal label() }
    memory { counts: Map<String, Int> [persistent] }
    rule "never negative" [proved] for a in counts, b in counts { a + b >= 0 }
    on add() { counts.set("tea", (counts.get("tea") ?? 0) + 1) }
    on label() { "v1" }
}
"""


@pytest.mark.slow
def test_no_proof_outlives_its_sources(tmp_path):
    (tmp_path / "app.cell").write_text(PROVED)
    run_soma("verify", "app.cell", cwd=tmp_path).check()
    with Watcher(tmp_path, PROVED) as node:
        assert "has no proof" not in node.log
        assert node.edit("v1", "v2") == RESTARTED
        assert "has no proof" in node.log


@pytest.mark.slow
def test_a_node_on_postgres_restarts(tmp_path, database_url):
    with Watcher(
        tmp_path, 'cell Shop { face { signal f() } on f() { "v1" } }', database_url
    ) as node:
        assert node.edit("v1", "v2") == RESTARTED
        assert node.call("f") == "v2"


DECLARED = """const LIMIT = 70
setting MODE: String = "calm"

cell type Item { name: String, stock: Int }

cell Shop {
    memory { items: Map<String, Item> [persistent] }
    state orders [public] {
        initial: open
        open -> paid { guard { 11 > 0 } }
    }
    rule "within the limit" for item in items { is_small(item.stock) }
    policy "all read" for item in items { is_visible(item.name) }
    on is_small(n: Int) -> Bool { n < LIMIT }
    on is_visible(name: String) -> Bool { name != "hidden" }
    on init() {
        later warm_up()
        emit opened()
    }
    on warm_up() { print("warming") }
    after 5s { print(late_word()) }
    on late_word() { "late" }
    every 1h { print("hourly") }
    on pay(id: String) [POST "/pay/{id}", public] { transition(id, "paid") }
    on named(name: String) [GET "/named", public] {
        items.values |> filter(item => item.name == name) |> take(5)
    }
    on hello() [GET "/hello", public] { "hello" }
    on sweep() [POST "/sweep", public] {
        each 1 n in [1, 2] { print("swept {n}") }
    }
    workflow ship(id: String) [public] {
        step packed: pack(id)
    }
    on pack(id: String) { print("packing {id}") }
}

cell Log { on opened() { print("opened") } }

cell test ShopTests { test "greets" { assert hello() != "" } }
"""


def compiled(path, text):
    path.write_text(text)
    unit = read_runnable(str(path))
    assert unit is not None
    return compile_program(unit)


@pytest.fixture(scope="module")
def declared(tmp_path_factory):
    path = tmp_path_factory.mktemp("declared") / "app.cell"
    program = compiled(path, DECLARED)
    return path, program, pinned_methods(program.spec())


def is_swappable(declared, old, new):
    path, program, pinned = declared
    assert DECLARED.count(old) == 1
    edit = method_edit(program, compiled(path, DECLARED.replace(old, new)))
    return edit is not None and pinned.isdisjoint(method.name for method in edit.methods)


@pytest.mark.parametrize(
    ("old", "new"),
    [('{ "hello" }', '{ "bye" }'), ("hourly", "on the hour"), ("swept", "cleaned")],
    ids=["a handler that a test calls", "a periodic timer", "a batch"],
)
def test_an_edit_of_a_body_can_be_swapped(declared, old, new):
    assert is_swappable(declared, old, new)


def lines_in(code):
    inner = [lines_in(constant) for constant in code.co_consts if iscode(constant)]
    return code.co_qualname, code.co_firstlineno, {line for *_, line in code.co_lines()}, inner


def test_swapped_methods_have_the_lines_of_a_new_compilation(tmp_path):
    longer = DECLARED.replace('print("warming")', "print(1) print(2) print(3)")
    longer = longer.replace('print("swept {n}")', 'print("swept {n}") print(n)')
    old, new = (compiled(tmp_path / "app.cell", text) for text in (DECLARED, longer))
    swapped, methods = old.spec(), method_edit(old, new).methods
    assert sum(method.added_lines > 0 for method in methods) >= 2
    for name in {method.filename for method in methods}:
        module = sys.modules[f"{swapped.package}.{name.removesuffix('.py')}"]
        new_code = new_code_of(module, [method for method in methods if method.filename == name])
        for function, code in new_code.items():
            function.__code__ = code

    def lines_of(spec):
        members = [*cell.soma_members().values() for cell in spec.all_cells]
        return [lines_in(unwrap(member).__code__) for member in members if isfunction(member)]

    assert lines_of(swapped) == lines_of(new.spec())


OTHER_EDITS = {
    "a route": ('"/hello"', '"/greeting"'),
    "a signature": ("hello() [", 'hello(to: String = "") ['),
    "a new handler": ("cell Log {", "cell Log { on closed() { 1 }"),
    "a plan": ("item.name == name", "item.stock == len(name)"),
    "the schema": ("stock: Int }", "stock: Int, note: String? }"),
    "a setting": ("calm", "busy"),
    "a constant in a rule": ("70", "60"),
    "a rule's helper": ("n < LIMIT", "n <= LIMIT"),
    "a policy's helper": ('"hidden"', '"secret"'),
    "a guard": ("11 > 0", "12 > 0"),
    "a job of init": ("warming", "heating"),
    "a receiver of init's signal": ('print("opened")', 'print("open")'),
    "the helper of an after block": ('"late"', '"later"'),
    "a schedule": ("every 1h", "every 2h"),
    "a workflow": ("packed: pack(id)", 'packed: pack("{id}!")'),
}


@pytest.mark.parametrize(("old", "new"), OTHER_EDITS.values(), ids=OTHER_EDITS)
def test_any_other_edit_takes_a_restart(declared, old, new):
    assert not is_swappable(declared, old, new)


def test_a_start_that_may_call_any_handler_pins_them_all(tmp_path):
    text = 'cell A { on init() { delegate("A", name()) } on name() { "f" } on f() { 1 } }'
    assert "f" in pinned_methods(compiled(tmp_path / "app.cell", text).spec())
