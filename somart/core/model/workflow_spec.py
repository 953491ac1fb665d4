"""The steps of a workflow, and the names that the compiler generates for them."""

import re
from collections.abc import Iterable, Mapping
from hashlib import sha256
from typing import NamedTuple, Protocol

CALL, ALL, UNTIL, SLEEP = "call", "all", "until", "sleep"
"""The kinds of step."""
NEW, DONE, FAILED = "new", "done", "failed"
"""The states that are neither a step nor named by `end`."""
POSITION, ABORTING, SKIPPED, PART_COUNT = "_position", "_aborting", "_skipped", "_part_count"
"""The fields of a run's row beside its variables."""
UNDO_FLAG = "_undo_"
"""Begins the variable that is true once a run has passed an `undo` in a branch."""
ERROR_PART = -1
"""The index under which a fan-out keeps the error of a failed part."""
RUNTIME = "#runtime"
"""Follows the name of a workflow's runs in that of the runtime's table about them."""
RUN_FORMAT = 2
"""Part of every stored position. The runs of Soma 0.4 have format 1."""
SEPARATOR, ITEMS, RECORD, VARIANT = "\t", "[]", "a record", "|"
"""In a shape, `SEPARATOR` precedes each field name or `ITEMS` of a path. A type is that of a
scalar or collection, `RECORD`, or the names of variants, each after `VARIANT`."""

PREFIX = "_wf_"
_GENERATED = re.compile(
    rf"(?:(?:handler|job|slot|callback) )?(['`]?)(?:\w+\.)?{PREFIX}(\w+?)__(?:(\w+?)__)?\w+\1"
)
_STEP_JOB = re.compile(rf"((.*{PREFIX}\w+__v)[0-9a-f]{{8}})(_[a-z]+|)")


class StepSpec(NamedTuple):
    """A step, whose `name` is also its state.

    * `position`: its stored name, a digest of its past, its call and its variables, and the form
      of its jobs. `schema/step_change.py` decides whether a run at another position continues.
    * `before`: the stored names of the steps that a run may have passed.
    * `undos`: the `undo` blocks that an abort would run. Those in a branch end with "?".
    * `variables`: the types of the variables that a waiting run has stored.
    * `inputs`: the variables that it takes to begin the step. The `required` cannot be `()`.
    * `handlers`: the generated handlers by role: "call", "done", "failed", "join", "timeout" and
      "enter". The first argument of each is the id of the run.
    * `callee`: the stored `Cell.handler` that it calls.
    * `branch`: a path with a digest for each branch or loop around it. `conditions` has digests
      of what leads into them, as they occur in `ahead`.
    * `arguments`: a digest of what its call passes. It is empty only in run format 1.
    * `behind`, `ahead` and `trailing`: digests of the effects, which are calls and plain
      statements, above it, below it, and from it to the next step. In the first two, an effect is
      followed by a space and a digest for each of its conditions that the step does not share.
    * `undo_contents`: the steps, or else the digests of the statements, of each of `undos`.
    * `undo_code`: the effects of each of `undos`, and a digest of the values that it computes.
    * `carried`: the variables that only `undos` in other branches use, each with those blocks.
    * `origins`: a digest of the expressions that have computed each of `inputs`.
    * `shapes`: the types of the parts of each variable by path, where its stored type says less.
    * `keeps_parts`: whether it stores the items and results of its parts, for its `else`.
    * `result`: the type of the results that an `all` stores, or "" if it stores none.
    """

    name: str
    kind: str
    line: int
    position: str
    before: tuple[str, ...]
    undos: tuple[str, ...]
    variables: Mapping[str, str]
    inputs: tuple[str, ...]
    handlers: Mapping[str, str]
    callee: str = ""
    in_undo: bool = False
    branch: str = ""
    required: tuple[str, ...] = ()
    arguments: str = ""
    behind: tuple[str, ...] = ()
    ahead: tuple[str, ...] = ()
    trailing: tuple[str, ...] = ()
    undo_contents: Mapping[str, tuple[str, ...]] = {}
    undo_code: Mapping[str, tuple[str, ...]] = {}
    carried: Mapping[str, tuple[str, ...]] = {}
    origins: Mapping[str, str] = {}
    shapes: Mapping[str, Mapping[str, str]] = {}
    keeps_parts: bool = False
    result: str = ""
    conditions: tuple[str, ...] = ()

    @property
    def stored(self) -> str:
        """The name under which its state is stored."""
        return step_at(self.position)


class WorkflowSpec(NamedTuple):
    """A workflow. Its state machine and the handler that starts a run have its `name`.

    The slot `runs` has a row for each unfinished run. `handlers` has the generated handlers with
    the roles "abort", "wake" and "forget", which take the id of a run. A migration lets some runs
    bypass the `skippable` steps. The entities that it `adopts` from a machine have no row.

    `conditions` is a digest of those of its waits, which may read the `awaited` tables. The
    policies of the `timed` ones among them read the clock. With `secret_keys`, a condition may look
    up a key that contains a secret.

    The `retried` steps repeat a handler that rejects the call. It `bypasses` policies or not, and
    keeps an ended run for `keep` ms. The `cleanups` are the steps that compensate in an `else`.
    The `handled` steps have an `else` that does not abort the run.

    `secret` names an encrypted slot or a secret setting whose values its runs may store. If the
    compiler therefore `encrypts` them, its slots have a property that the source lacks.

    It `accepts_edit` if its `accepts` names the `digest_of_calls` of its steps. `equivalents` pairs
    the digest of code that passes defaults or uses renamed fields with the one that it had before.
    """

    name: str
    line: int
    runs: str
    steps: tuple[StepSpec, ...]
    ends: tuple[str, ...]
    handlers: Mapping[str, str]
    has_while: bool = False
    skippable: tuple[str, ...] = ()
    adopts: bool = False
    awaited: tuple[str, ...] = ()
    retried: tuple[str, ...] = ()
    cleanups: tuple[str, ...] = ()
    handled: tuple[str, ...] = ()
    bypasses: bool = False
    keep: int = 0
    conditions: str = ""
    secret: str = ""
    encrypts: bool = False
    timed: tuple[str, ...] = ()
    secret_keys: bool = False
    accepts_edit: bool = False
    equivalents: tuple[tuple[str, str], ...] = ()

    @property
    def continuations(self) -> list[str]:
        """The jobs and callbacks that run the workflow's code, with the rights of a run."""
        return [self.handlers["wake"], *(*step.handlers.values() for step in self.steps)]


class _DescribedStep(Protocol):
    @property
    def callee(self) -> str: ...
    @property
    def arguments(self) -> str: ...
    @property
    def undo_code(self) -> Mapping[str, tuple[str, ...]]: ...


def digest_of_calls(steps: Iterable[_DescribedStep]) -> str:
    """Return a digest of the calls and `undo` blocks of a workflow, which its `accepts` names.

    So the annotation ends with the next such edit, and holds for runs of any earlier version.
    """
    calls, undos = set[tuple[str, str]](), set[tuple[str, ...]]()
    for step in steps:
        undos.update(step.undo_code.values())
        if step.callee:
            calls.add((step.callee, step.arguments))
    return sha256(ascii((sorted(calls), sorted(undos))).encode()).hexdigest()[:8]


def step_at(position: str) -> str:
    """Return the stored name of the step at a position."""
    return position.partition(" ")[0]


def effect_of(entry: str) -> str:
    """Return an entry of `behind` or `ahead` without its conditions."""
    return entry.partition(" ")[0]


def conditions_of(entry: str) -> list[str]:
    return entry.split()[1:]


def job_stem(position: str) -> str:
    """Return what follows the workflow in the stored names of the jobs at a position."""
    step, digest, _ = position.split()
    return f"{step}__v{digest}"


def queue_at(runs: str, position: str) -> str:
    """Return the `job_stem` of a position as `Cell.handler`, given the table of the runs."""
    return runs.removesuffix("runs") + job_stem(position)


def split_role(job: str) -> tuple[str, str]:
    """Split the name of a step's job into its stem and a suffix such as `_done`, or ""."""
    parts = _STEP_JOB.fullmatch(job)
    return (parts[1], parts[3]) if parts else (job, "")


def without_digest(job: str) -> str:
    """Return what the names of a job have in common in all versions of its workflow."""
    parts = _STEP_JOB.fullmatch(job)
    return parts[2] + parts[3] if parts else job


def form_at(position: str) -> str:
    """Return the form of the jobs at a position."""
    return position.rpartition(" ")[2]


def without_argument_count(position: str) -> tuple[str, ...]:
    """Return the words of a position's form, except the number of arguments that its call needs."""
    return tuple(word for word in form_at(position).split("+") if not word.isdigit())


def has_same_jobs(old: str, new: str) -> bool:
    """Return whether two positions are of the same step, with the same form of jobs."""
    return (step_at(old), form_at(old)) == (step_at(new), form_at(new))


def skip_mark(step: str) -> str:
    """Return the key in a run's `SKIPPED` that makes it bypass a step. The others are variables."""
    return f"skip {step}"


def is_skip_mark(key: str) -> bool:
    return key.startswith(skip_mark(""))


def generated_name(workflow: str, role: str, step: str = "") -> str:
    """Return the name of a handler or slot that belongs to a workflow, or to one of its steps."""
    return PREFIX + "__".join(filter(None, (workflow, step, role)))


def is_generated(name: str) -> bool:
    """Return whether a handler or slot, which may be qualified, is part of a workflow."""
    return _GENERATED.fullmatch(name.rpartition(".")[2]) is not None


def is_of_step(name: str) -> bool:
    """Return whether a handler, which may be qualified, belongs to one step of a workflow."""
    parts = _GENERATED.fullmatch(name.rpartition(".")[2])
    return bool(parts and parts[3])


def in_steps(text: str) -> str:
    """Return a message with each generated name replaced by its step or workflow."""

    def title(name: re.Match[str]) -> str:
        return f"step '{name[3]}' of '{name[2]}'" if name[3] else f"workflow '{name[2]}'"

    return _GENERATED.sub(title, text) if PREFIX in text else text
