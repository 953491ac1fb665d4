"""The jobs that lead out of each state are found with work that is linear in the program."""

from somac.frontend import nodes as n
from somac.frontend.program import sections
from somac.load import load_text
from somac.resolve.code import jobs
from somac.resolve.data_flow.state_exits import jobs_by_state


def test_each_job_is_resolved_once_for_all_states(monkeypatch):
    flows = (f"workflow w{at}(id: Int) {{ step a{at}: act() }}" for at in range(3))
    source = f"cell A {{ {' '.join(flows)} on act() {{ 1 }} }}"
    program, resolved, original = load_text(source).program, [], jobs._job_call
    monkeypatch.setattr(jobs, "_job_call", lambda *args: resolved.append(args) or original(*args))
    [cell] = program.live
    awaited = [jobs_by_state(program, cell, machine) for machine in sections(cell, n.Machine)]
    assert all(f"a{at}" in states for at, states in enumerate(awaited))
    assert len(resolved) == len(jobs.job_calls(program)) > 0
