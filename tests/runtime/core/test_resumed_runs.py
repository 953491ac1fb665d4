"""A timer's `each` that a crash has interrupted is finished, with each step applied once."""

from functools import cache

import pytest
import trio

from somart import App, StandaloneEngine
from somart.core.base import limits
from somart.core.jobs.timers import begin, run_timers, schedule_of
from tests.support.programs import compile_text

pytestmark = pytest.mark.slow

PROGRAM = """
cell A {{
    memory {{ log: List<String> [persistent]  rows: Map<String, Int> [persistent] }}
    state s {{ initial: new  new -> open }}
    on init() {{ transition("e", "open")  for i in range(0, 4) {{ rows.set(i, i) }} }}
    on note(text: Any) {{ sleep(15)  log.append("{{text}}") }}
    on lines() {{ log.list }}
    {timers}
}}
"""
SIMPLE = "every 1h { each 1 i in range(0, 5) { note(i) } }"
program = cache(lambda timers: compile_text(PROGRAM.format(timers=timers)))


class CrashingTimers:
    """A data directory whose timers are due, and on which processes run and crash."""

    def __init__(self, folder, timers):
        self.folder, self.timers, self.said = folder, timers, []
        self.now, self.lines, self.stored = 1_700_000_000_000, [], 0
        with self.app() as app:
            app.call("A", "init")
            trio.run(begin, app, schedule_of(app), lambda: 0, self.said.append)
        self.now += 3_600_000

    def app(self):
        return App(program(self.timers), StandaloneEngine(self.folder, clock=lambda: self.now))

    def run_until(self, condition):
        async def main():
            with self.app() as app, trio.fail_after(20):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(run_timers, app, self.said.append, None, lambda _: None)
                    while True:
                        self.lines = await app.invoke("A", "lines")
                        self.stored = app.engine.hints().count(app.engine.known("A.#runs"))
                        if condition():
                            break
                        await trio.sleep(0.002)
                    nursery.cancel_scope.cancel()

        trio.run(main)

    def crash_after(self, lines):
        self.run_until(lambda: len(self.lines) >= lines)

    def finish(self):
        self.run_until(lambda: self.lines and not self.stored)
        with self.app() as app:
            return app.call("A", "lines")


@pytest.mark.parametrize(
    ("timers", "expected"),
    [
        (SIMPLE, "0 1 2 3 4"),
        (
            'after 1h in open { each 2 i in [1, 2, 3] { note("{_id}{i}") } note("end") }',
            "e1 e2 e3 end",
        ),
        (
            "every 1h { let least = 1  let twice = n => 2 * n + least  let sum = 0"
            "  each 1 n in rows.values |> filter(n => n >= least) { note(twice(n)) }"
            '  sum += 7  note("then")'
            '  each 1 c in ["a", "b"] { note("{c}{sum}") }  note(sum) }',
            "3 5 7 then a7 b7 7",
        ),
    ],
)
def test_a_run_is_finished_after_a_crash_at_any_step(tmp_path, timers, expected):
    node = CrashingTimers(tmp_path, timers)
    for lines in range(1, len(expected.split())):
        node.crash_after(lines)
    assert node.finish() == expected.split()
    assert not node.said


def test_items_are_stored_in_parts_and_deleted_in_batches(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "RUN_PART_CHARS", 8)
    monkeypatch.setattr(limits, "RUN_PARTS_DELETED", 3)
    node = CrashingTimers(
        tmp_path, 'every 1h { each 1 x in ["a", "ü", 1.5, true, 7, 8] { note(x) } }'
    )
    node.crash_after(1)
    assert node.stored > 6
    assert node.finish() == ["a", "ü", "1.5", "true", "7", "8"]


def test_a_run_resumes_after_its_block_is_reordered(tmp_path):
    node = CrashingTimers(tmp_path, SIMPLE)
    node.crash_after(1)
    node.timers = 'every 9h { each 1 i in range(0, 5) { note("other") } }\n// moved\n' + SIMPLE
    assert node.finish() == ["0", "1", "2", "3", "4"]


def test_a_run_whose_block_was_removed_is_reported(tmp_path):
    node = CrashingTimers(tmp_path, SIMPLE.replace("5", "500"))
    node.crash_after(1)
    node.timers = SIMPLE.replace("note(i)", "note(-i)")
    node.run_until(lambda: node.said)
    assert f"after {len(node.lines)} of 500 items and cannot be finished" in node.said[0]
    assert not node.stored


FAILING = 'every 1h { each SIZE i in range(0, 6) { require i % 3 != 1 else "Odd" note(i) } REST }'


@pytest.mark.parametrize("size", ["1", "4"])
@pytest.mark.parametrize("rest", ["", 'note("end")'])
def test_a_failed_item_ends_neither_its_batch_nor_the_loop(tmp_path, size, rest):
    node = CrashingTimers(tmp_path, FAILING.replace("SIZE", size).replace("REST", rest))
    node.run_until(lambda: node.said)
    assert "each i: 2 of 6 items failed (number 2, 5): " in node.said[0]
    assert "Odd" in node.said[0]
    assert node.finish() == ["0", "2", "3", "5"]


def test_a_resumed_run_remembers_that_an_item_has_failed(tmp_path):
    timers = (
        'every 1h { each 2 i in range(0, 9) { require i != 1 else "One" note(i) } note("end") }'
    )
    node = CrashingTimers(tmp_path, timers)
    node.crash_after(3)
    assert not node.said
    assert node.finish() == ["0", *map(str, range(2, 9))]
    node.run_until(lambda: True)
    assert not node.stored


def test_a_batch_with_an_external_effect_is_not_repeated(tmp_path):
    body = f'write_file("{tmp_path}/sent", "{{read_file("{tmp_path}/sent")}}{{i}}")'
    timers = (
        f'every 1h {{ each 2 i in range(0, 4) {{ {body} require i != 1 else "One" note(i) }} }}'
    )
    (tmp_path / "sent").write_text("")
    node = CrashingTimers(tmp_path / "data", timers)
    node.run_until(lambda: node.said)
    assert "2 of 4 items failed (number 1, 2)" in node.said[0]
    assert (node.finish(), (tmp_path / "sent").read_text()) == (["2", "3"], "0123")


def test_a_run_that_cannot_be_persisted_continues_and_is_logged(tmp_path):
    node = CrashingTimers(tmp_path, "every 1h { each 1 f in [n => n + 1] { note(f(1)) } }")
    assert node.finish() == ["2"]
    assert "will not resume after a crash" in node.said[0]


def test_a_variable_that_may_be_unassigned_is_not_read_early(tmp_path):
    body = "each 1 i in [1] { note(if i > 1 { x } else { i }) }"
    assert CrashingTimers(
        tmp_path, f"every 1h {{ if rows.len > 9 {{ x = 1 }}  {body} }}"
    ).finish() == ["1"]
