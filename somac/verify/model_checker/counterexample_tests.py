"""Generates a pytest file per counterexample, which fails while the bug exists."""

import re
from collections.abc import Iterable, Iterator
from functools import partial

from ...codegen.python.templates import render
from .machines.handler_graph import EffectiveMachine
from .machines.trace_arguments import (
    CandidateCall,
    EntityPlaceholder,
    candidate_call,
    python,
)
from .machines.trace_steps import TraceStep
from .results.report import PropertyVerdict, VerifyReport
lazy from .replicas.replica_counterexamples import ReplicaCounterexample, events, prefix_steps

MARK = "Written by `soma verify --emit-tests`"
NAME_CHARACTERS = 80  # limit for a file name; some file systems allow only 255 bytes


def emitted_tests(report: VerifyReport, source: str) -> dict[str, str]:
    """Return the source of a test for each counterexample that has a trace, keyed by file name.

    `source` is the program's path relative to the directory that will hold the tests.
    """
    files: dict[str, str] = {}
    for machine in report.temporal:
        for verdict in machine.verdicts:
            name = _name(f"{machine.machine}_{verdict.property}", files)
            if verdict.example and machine.effective:
                files[f"test_{name}.py"] = _liveness_source(
                    source, machine.effective, name, verdict
                )
            elif verdict.steps and not verdict.passed:
                files[f"test_{name}.py"] = _test_source(source, machine.machine, name, verdict)
    for survival in report.survivals:
        for counterexample in survival.counterexamples:
            name = _name(f"{survival.machine}_on_replicas_{counterexample.text}", files)
            files[f"test_{name}.py"] = _replica_test_source(
                source, survival.machine, name, counterexample
            )
    return files


def skipped_counterexamples(report: VerifyReport) -> list[str]:
    """Return the counterexamples that cannot be replayed by a test, each with the reason."""
    found = [
        f"{verdict.property}: the counterexample has no transitions"
        for verdict in report.verdicts
        if not (verdict.passed or verdict.counter_example or verdict.example)
    ]
    for survival in report.survivals:
        reported = {counterexample.text for counterexample in survival.counterexamples}
        why = "the counterexample is an infinite run of replicas"
        if survival.of_cluster:
            why = "the property concerns cluster nodes, not the program"
        found += [
            f"{check.message}: {why}"
            for check, diagram in survival.checks
            if diagram and check.message not in reported
        ]
    return found


def _name(wanted: str, taken: dict[str, str]) -> str:
    stem = re.sub(r"[^a-z0-9]+", "_", wanted.lower()).strip("_")[:NAME_CHARACTERS].strip("_")
    name, number = stem, 1
    while f"test_{name}.py" in taken:
        number += 1
        name = f"{stem}_{number}"
    return name


def _test_source(source: str, machine: str, name: str, verdict: PropertyVerdict) -> str:
    steps = verdict.steps
    if verdict.loop is not None:  # run the loop twice to show that it repeats
        steps += steps[verdict.loop :]
    entity = _entity(map(candidate_calls, steps))
    return _render(
        "path", source, machine, name, property=verdict.property, entity=entity, steps=steps
    )


def _liveness_source(
    source: str, machine: EffectiveMachine, name: str, verdict: PropertyVerdict
) -> str:
    """Return a test that replays the calls, jobs and timeouts after which an entity is stuck."""
    example, prop, declared = verdict.example, verdict.prop, machine.declared
    target = {
        "machine": f"{machine.owner.cell.name}.{declared.name}",
        "state": example.state if example.loop is None else None,
        "goals": prop and tuple(prop.names),
        "start": prop and prop.start,
        "is_final": example.state in (declared.final or ()),
    }
    values = {"message": verdict.message, "steps": example.trace, "target": target}
    return _render("liveness", source, declared.name, name, **values)


def _replica_test_source(
    source: str, machine: str, name: str, counterexample: ReplicaCounterexample
) -> str:
    """Return a test that replays the replicas' trace, unless that is impossible."""
    rendered = partial(_render, "replicas", source, machine, name, counterexample=counterexample)
    try:
        found = events(counterexample)
    except ValueError:
        return rendered(skipped=True)
    prefix = prefix_steps(counterexample)
    steps = [*prefix, *(event.step for event in found if event.step is not None)]
    entity = _entity(map(candidate_calls, steps))
    return rendered(skipped=False, entity=entity, prefix=prefix, events=found)


def _render(template: str, source: str, machine: str, name: str, **values: object) -> str:
    return render(
        f"tests/{template}.py.j2",
        mark=MARK,
        source=source,
        machine=machine,
        name=name,
        python=python,
        calls=lambda step: ", ".join(call.text for call in candidate_calls(step)),
        **values,
    )


def candidate_calls(step: TraceStep) -> Iterator[CandidateCall]:
    """Yield the distinct handler calls that may trigger the transition of `step`."""
    seen = set()
    for name, site in step.sites:
        found = candidate_call(name, site, step.target)
        if found is not None and found.text not in seen:
            seen.add(found.text)
            yield found


def _entity(attempts: Iterable[Iterable[CandidateCall]]) -> str:
    """Return the entity id for a replay: one that a handler hard-codes, else one valid for all."""
    found = [*step for step in attempts]
    fixed = [attempt.entity for attempt in found if attempt.entity is not None]
    if fixed:
        return fixed[0]
    values = [value for attempt in found for of_one in attempt.values for value in of_one]
    return "1" if EntityPlaceholder(number=True) in values else "entity-1"
