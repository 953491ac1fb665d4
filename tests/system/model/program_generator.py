"""Generates a Soma program from random features.

Every transaction that writes also appends a record to a journal: its name, arguments, time and
results. An append reads nothing, so it hides no missing conflict, and the journal's order is the
serial order that the model must explain. Transactions on node-local memory use a local journal.
"""

import re
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import NamedTuple

from tests.system.model.features import CONSTANT_FEATURES, FEATURES, TYPED_FEATURES
from tests.system.model.features.base import Operation

CELL = "Generated"
FAILED = "failed"
"""The recorded result of an operation that raised an error."""
PARAMETERS = "n: Int, k: String, v: Int"


class Step(NamedTuple):
    """One operation of a transaction."""

    feature: str
    name: str
    operation: Operation
    local: bool


@dataclass(frozen=True)
class Transaction:
    """The body of a handler, or of a feature's event such as a job or a timeout."""

    name: str
    steps: tuple[Step, ...]
    event: tuple[str, str] | None = None
    """The feature and the name of the event that it belongs to."""
    sleeps: bool = False
    aborts: bool = False
    """Whether it rolls back when an operation fails, or when `v` is 7."""
    outside: bool = False

    @property
    def in_journal(self):
        return bool(self.event) or any(s.operation.writes and not s.local for s in self.steps)

    @property
    def in_local_journal(self):
        return any(step.local for step in self.steps)


class Program:
    """A random program: its features in their initial state, its transactions and its source.

    The `kinds` of its features are drawn, unless they are given.
    """

    def __init__(self, seed, backend, kinds=()):
        self._rng, self._backend = Random(f"program/{seed}"), backend
        self._omits_persistent, self._returns_status = seed % 2 == 1, seed % 3 == 0
        kinds = kinds or self._draw_kinds(seed)
        named = ((f"{kind.__name__.lower()}{n}", kind) for n, kind in enumerate(kinds))
        self.features = {name: kind(name, self._rng, backend) for name, kind in named}
        self._steps = [
            Step(feature.name, name, operation, feature.local)
            for feature in self.features.values()
            for name, operation in feature.operations().items()
        ]
        self.transactions = {}
        self.handlers = []
        """The names of the handlers that clients call, repeated according to their weight."""
        self._sections, self._timer_blocks, self._other_cells = [], [], []
        for feature in self.features.values():
            self._add_feature(feature)
        self._add_handlers()
        self.contents = Transaction("contents", self._named("contents"))

    def _draw_kinds(self, seed):
        kinds = self._draw(FEATURES, self._rng.randint(2, 4))
        if seed % 4 == 1:
            kinds = (self._draw(TYPED_FEATURES, 2) + kinds)[:4]
        if seed % 16 == 6:
            kinds = (self._draw(CONSTANT_FEATURES, 1) + kinds)[:4]
        return kinds

    def _draw(self, features, count):
        kinds = list(filter(self._backend.supports, features))
        return self._rng.sample(kinds, min(len(kinds), count))

    def _named(self, name):
        return tuple(step for step in self._steps if step.name == name)

    def _add_feature(self, feature):
        def expand(source):
            return source.replace("$", feature.name)

        event = partial(self._add_event, feature)
        self._sections.append(expand(feature.declarations(event)))
        self._timer_blocks += map(expand, feature.timer_blocks(event))
        self._other_cells.append(expand(feature.other_cells()))
        self.handlers += map(expand, feature.handlers)
        for name, operation in feature.operations().items():
            source = expand(operation.source)
            self._sections.append(f"on _{feature.name}_{name}({PARAMETERS}) {{\n{source}\n}}")

    def _add_event(self, feature, event, n=-1, k='"a"', v=1, operations=True, own_operations=True):
        """Add the transaction of an event, and return the call that runs it."""
        steps = [
            step
            for step in self._steps
            if step.operation.writes and (own_operations or step.feature != feature.name)
        ]
        count = min(len(steps), self._rng.choice([0, 1, 1, 2])) if operations else 0
        name = f"_{feature.name}_{event}{len(self.transactions)}"
        chosen = tuple(self._rng.sample(steps, count))
        self.transactions[name] = Transaction(name, chosen, (feature.name, event))
        return f"{name}({n}, {k}, {v})"

    def _add_handlers(self):
        """Add a handler for each single operation, and some that combine operations."""
        rng = self._rng
        for step in self._steps:
            if step.operation.writes or step.name != "contents":
                outside = not (step.operation.writes or step.local) and rng.random() < 0.3
                self._add_handler([step], 3 if step.operation.writes else 1, outside=outside)
        for _ in range(6):
            steps = rng.choices(self._steps, k=rng.randint(2, 4))
            timeless = not any(self.features[step.feature].reads_clock for step in steps)
            sleeps = timeless and rng.random() < 0.25
            self._add_handler(steps, 3, sleeps=sleeps, aborts=rng.random() < 0.5)

    def _add_handler(self, steps, weight, **options):
        name = f"h{len(self.transactions)}"
        self.transactions[name] = Transaction(name, tuple(steps), **options)
        self.handlers += [name] * weight

    def source(self, upgraded=False):
        """Return the source. The upgraded version has its timer blocks in reverse order."""
        backend = self._backend
        journals = "journal: List<List> [persistent]\nlocal_journal: List<List> [persistent, local]"
        sections, shard = self._sharded() if backend.databases > 1 else (self._sections, "")
        scale = f"scale {{ replicas: 3, {shard}consistency: {backend.consistency}, tolerance: 1 }}"
        lines = [f"cell {CELL} {{", f"memory {{\n{journals}\n}}"]
        lines += [scale] if backend.consistency else []
        lines += sections + self._timer_blocks[:: -1 if upgraded else 1]
        lines += map(self._handler_source, self.transactions.values())
        lines.append(self._handler_source(self.contents, "[journal.list, local_journal.list, %s]"))
        text = "\n".join([*lines, "}", *self._other_cells])
        if self._omits_persistent:
            text = re.sub(r" \[persistent\]|(?<=\[)persistent, ", "", text)
        return indented(text)

    def _sharded(self):
        """Return the sections and the `shard` entry. A second plain Map is a reference slot."""
        text = "\n".join(["memory { unused: Map<String, Int> [persistent] }", *self._sections])
        slots = dict(re.findall(r"(\w+): Map<.*> \[(?!.*local)(.*)\]", text))
        for name in [name for name in slots if slots[name] == "persistent"][2:3]:
            text = re.sub(rf"\b({name}: Map<.*> \[persistent)", r"\1, reference", text)
            del slots[name]
        return [text], f"shard: {', '.join(slots)}, "

    def _handler_source(self, transaction, result="%s"):
        annotation = " [outside, public]" if transaction.outside else ""
        lines = [f"on {transaction.name}({PARAMETERS}){annotation} {{", "let at = now_ms()"]
        for number, step in enumerate(transaction.steps):
            call = f"_{step.feature}_{step.name}(n, k, v)"
            if step.operation.may_fail:
                lines.append(f"let t{number} = try {{ {call} }}")
                call = f'if t{number}.error == () {{ t{number}.value }} else {{ "{FAILED}" }}'
            lines.append(f"let r{number} = {call}")
            if transaction.sleeps and number == 0:
                lines.append("sleep(3ms)")
        results = ", ".join(f"r{number}" for number in range(len(transaction.steps)))
        lines.append(f'let record = ["{transaction.name}", n, k, v, at, [{results}]]')
        if transaction.aborts:
            fallible = (n for n, step in enumerate(transaction.steps) if step.operation.may_fail)
            conditions = ["v != 7", *(f"t{number}.error == ()" for number in fallible)]
            lines.append(self._abort_source(" && ".join(conditions)))
        lines += ["journal.append(record)"] if transaction.in_journal else []
        if transaction.in_local_journal and transaction is not self.contents:
            lines.append("local_journal.append(record)")
        return "\n".join([*lines, result % "record", "}"])

    def _abort_source(self, condition):
        if self._returns_status:  # it is computed, since `check` rejects a known one after a write
            return f'if !({condition}) {{ return response(to_int("422") ?? 0, record) }}'
        return f"require {condition} else 422 record"


def indented(source):
    """Return `source` without empty lines, and indented by its braces."""
    lines, depth = [], 0
    for line in filter(None, map(str.strip, source.splitlines())):
        lines.append("    " * (depth - line.startswith("}")) + line)
        depth += line.count("{") - line.count("}")
    return "\n".join(lines) + "\n"
