"""A node's log: the text and JSON formats, and resilience to failures."""

import io
import json
import os
from contextlib import redirect_stdout
from pathlib import Path

import pytest
import trio

from somac.load import load_text
from somart import App, StandaloneEngine
from somart.asgi.site_setup import SiteBuilder
from somart.core.backends.sqlite.engine import wall_clock
from somart.core.context import trace_context
from somart.core.jobs.timers import RUN, apply_decision, schedule_of
from somart.core.operations.access_log import LogFile, ServerLog
from somart.core.operations.log_format import JSON, split_level
from tests.runtime.http.serve_cells import Shop, run, serving
from tests.support.nodes import ServedNode
from tests.support.programs import compile_program

NOON = 1_767_268_800.25
TRACE = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


def log_on(out: io.StringIO | LogFile, form: str = "text") -> ServerLog:
    log = ServerLog(stream=out, form=form, clock=lambda: NOON)
    log.node = "n1"
    return log


def test_each_line_has_time_node_and_level() -> None:
    out = io.StringIO()
    log_on(out).line("error: no room\ncluster: node 'n2' joined (10.0.0.2:8082)")
    assert out.getvalue() == (
        "2026-01-01T12:00:00.250Z n1 error: no room\n"
        "2026-01-01T12:00:00.250Z n1 info: cluster: node 'n2' joined (10.0.0.2:8082)\n"
    )


@pytest.mark.parametrize(
    ("text", "level"),
    [
        ("warning: no key", "warning"),
        ("error: [scheduler:tick] tick error: no", "error"),
        ("  at app.cell:3", "error"),
        ("warning: bus: cannot link with n1:8082: failed (os error 111)", "warning"),
        ("cluster: node 'error' joined", "info"),
        ("audit: eval by ann: orders.get(failed)", "info"),
        ("stopping", "info"),
    ],
)
def test_only_the_prefix_of_a_line_sets_its_level(text: str, level: str) -> None:
    assert split_level(text)[0] == level


def test_json_logs_have_the_handler_and_trace_of_a_request() -> None:
    out = io.StringIO()

    async def test() -> None:
        async with serving(log=log_on(out, JSON)) as server:
            client = server.client()
            await client.ask("GET", "/add/1/2", b"", f"traceparent: {TRACE}")
            await client.ask("GET", "/boom")

    run(test)
    first, second = map(json.loads, out.getvalue().splitlines())
    assert first["handler"] == f"{Shop.soma_name}.add"
    assert (first["trace"], first["level"], first["status"]) == (TRACE[3:35], "info", 200)
    assert (second["level"], second["error"]) == ("error", "cannot add Int and String: 1 + x")
    assert len(second["trace"]) == 32
    assert second["trace"] != first["trace"]


def test_handler_output_is_a_json_log_record() -> None:
    out = io.StringIO()
    output = log_on(io.StringIO(), JSON).output(out)
    print("a", "b", file=output)
    print("half", end="", file=output)
    record = json.loads(out.getvalue())
    assert (record["message"], record["printed"], record["node"]) == ("a b", True, "n1")


def test_handler_output_and_timer_errors_name_their_source() -> None:
    source = """cell Desk {
        state order { initial: new  new -> paid  paid -> sent }
        on pay(id: String) { transition(id, "paid")  print("paid") }
        after 1ms in paid { 1 / 0 }
    }"""
    program, out = load_text(source, "desk.cell").program, io.StringIO()
    assert program is not None
    log = log_on(out, JSON)

    async def test(app: App) -> None:
        await app.invoke("Desk", "pay", ["7"])
        app.engine.clock = lambda: wall_clock() + 1_000
        [timer] = schedule_of(app).timers
        await apply_decision(app, timer, RUN, log.error)

    spec = compile_program(program)
    with App(spec) as app, redirect_stdout(log.output(out)):
        trio.run(test, app)
    records = [json.loads(line) for line in out.getvalue().splitlines()]
    assert [(one["level"], one["handler"], one["entity"]) for one in records] == [
        ("info", "Desk.pay", "7"),
        *[("error", "Desk.after 1ms in paid", "7")] * 2,
    ]


def test_a_log_continues_in_a_new_file_when_the_old_one_was_moved(tmp_path: Path) -> None:
    path = tmp_path / "soma.log"
    log = log_on(LogFile(path))
    log.line("one")
    path.rename(tmp_path / "soma.log.1")
    log.line("two")
    log.reopen()
    log.line("three")
    log.close()
    assert (tmp_path / "soma.log.1").read_text().split()[3::4] == ["one", "two"]
    assert path.read_text().split()[3::4] == ["three"]


def test_a_full_disk_only_drops_log_lines() -> None:
    if not os.access("/dev/full", os.W_OK):
        pytest.skip("no /dev/full here")
    log = log_on(LogFile(Path("/dev/full")))
    log.line("lost")
    log.reopen()
    log.line("lost as well")
    log.close()


@pytest.mark.parametrize(
    ("header", "known"),
    [
        (TRACE, True),
        (TRACE.replace("00-4", "cc-4") + "-more", True),
        (TRACE + "-more", False),
        (TRACE.replace("00-4", "ff-4"), False),
        ("00-" + "0" * 32 + "-00f067aa0ba902b7-01", False),
        (TRACE.upper(), False),
        ("", False),
    ],
)
def test_trace_headers_follow_the_standard(header: str, known: bool) -> None:
    assert (trace_context.parse_traceparent(header) is not None) is known


def test_the_location_of_a_rejection_is_not_logged_as_an_error():
    stream = io.StringIO()
    log = ServerLog(stream=stream)
    log.location("app.cell:1:1", 404)
    log.location("app.cell:2:1", 500)
    log.close()
    assert [line.split()[2] for line in stream.getvalue().splitlines()] == ["info:", "error:"]


FORGERIES = ["\n", "\r", "\x1b[2J", "\x85", "\x9b", "\u2028", "\u2029", "\u202e", "\u2066", "\0"]


@pytest.mark.parametrize("form", ["text", JSON])
@pytest.mark.parametrize("control", FORGERIES, ids=ascii)
def test_print_writes_one_line_without_control_characters(form: str, control: str) -> None:
    program = load_text("cell A { on say(name: String) { print(name) } }", "a.cell").program
    out, name = io.StringIO(), f"error: é{control}error: the disk is full"
    with App(compile_program(program)) as app, redirect_stdout(log_on(out, form).output(out)):
        app.call("A", "say", [name])
    line = out.getvalue().removesuffix("\n")
    assert line.isprintable()
    if form == JSON:
        assert json.loads(line)["message"] == name
    else:
        assert line.endswith(f" n1 print: error: é{ascii(control)[1:-1]}error: the disk is full")


@pytest.mark.parametrize("form", ["text", JSON])
def test_no_line_of_the_log_has_a_control_character(form: str) -> None:
    out = io.StringIO()
    log_on(out, form).record("info", "".join([*FORGERIES, "\ud800"]))
    assert out.getvalue().removesuffix("\n").isprintable()


@pytest.mark.slow
def test_the_errors_of_timers_and_jobs_cannot_forge_lines(tmp_path: Path) -> None:
    (tmp_path / "app.cell").write_text("""cell A {
        memory { names: Map<Int, String> }
        on add(name: String) { names.set(1, name)  later greet(name) [tries 1] }
        on greet(name: String) { fail(400, "job {name}") }
        every 100ms { if names.has(1) { fail(400, "timer {names[1]}") } }
    }""")
    with ServedNode(tmp_path, "a", "", program=tmp_path / "app.cell") as node:
        node.wait_ready().call("add", name="Ann\nforged")
        node.wait_for_log(r"job Ann\\nforged")
        node.wait_for_log(r"timer Ann\\nforged")
        assert ": forged" not in node.log


def test_print_is_escaped_under_an_asgi_host_but_not_without_a_server(capsys) -> None:
    program = load_text("cell A { on say(name: String) { print(name) } }", "a.cell").program
    spec, engine = compile_program(program), StandaloneEngine()
    builder = SiteBuilder(spec, engine, {})
    with App(spec, engine) as app:
        app.call("A", "say", ["a\nb"])
        assert capsys.readouterr().out == "a\nb\n"
        trio.run(builder.open, app)
        app.call("A", "say", ["a\nb"])
        assert capsys.readouterr().out.endswith(" print: a\\nb\n")
