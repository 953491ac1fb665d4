"""The laws. Each is a transformation that must change no response, stored row or diagnostic."""

import re
from collections.abc import Callable
from itertools import count
from typing import NamedTuple

from tests.system.model.laws.deployment import expect_success
from tests.system.model.laws.service_program import MAIN_CELL, MOVABLE, declared


class Law(NamedTuple):
    apply: Callable
    """Takes a `Deployment` and a `Random`."""
    share: float
    """The probability that a program runs under it. Costly laws have a small one."""
    interrupts: bool = False
    """Whether it is applied between two calls, and not before the program is compiled."""
    excludes: tuple[str, ...] = ()
    """The constructs and the earlier laws that it cannot be combined with."""
    may_report: tuple[str, ...] = ()
    """The codes of the diagnostics that are about the transformation itself."""
    keeps_history: bool = True
    needs_postgres: bool = False


LAWS = {}
"""The laws by name, in the order of application."""


def law(share, **options):
    def register(apply):
        LAWS[apply.__name__] = Law(apply, share, **options)

    return register


@law(0.6)
def moved_cell(deployment, rng):
    program = deployment.program
    positions = range(len(program.top_level()))
    moved = rng.sample(positions, rng.randint(len(positions) // 2, len(positions)))
    routed = {route.cell for route in program.routes}
    program.main_cell = next(name for name in program.cells if name in routed)
    program.moved = {position: rng.choice(["first", "second"]) for position in moved}


def _rewrite_movable(source, rewrite):
    """Replace each movable expression, innermost first. If `rewrite` returns None, it stays."""
    while match := MOVABLE.search(source):
        replacement = rewrite(re.sub("[⟦⟧]", "", match[1])) or match[1]
        source = f"{source[: match.start()]}⟦{replacement}⟧{source[match.end() :]}"
    return source.replace("⟦", "«").replace("⟧", "»")


@law(0.5)
def helper(deployment, rng):
    program, numbers = deployment.program, count()
    for route in program.routes:

        def extract(expression, route=route):
            if rng.random() < 0.5:
                return None
            words, name = re.findall(r"\w+", expression), f"_part{next(numbers)}"
            used = {word: kind for word, kind in route.parameters.items() if word in words}
            source = f"on {name}({declared(used)}) {{ return {expression} }}"
            program.add_section(source, route.cell)
            return f"{name}({', '.join(used)})"

        route.body = _rewrite_movable(route.body, extract)


@law(0.5)
def let(deployment, rng):
    lines = []

    def bind(expression):
        if rng.random() < 0.4:
            return None
        name = f"part{len(lines)}"
        lines.append(f"let {name} = {expression}")
        return name

    for route in deployment.program.routes:
        for line in route.body.splitlines():
            lines.append(_rewrite_movable(line, bind))
        route.body = "\n".join(lines)
        lines.clear()


@law(0.4)
def spellings(deployment, rng):
    """Slots get commas, single fields the shorthand, and helpers the names of rare builtins."""
    program = deployment.program
    program.slot_separator = ","
    for name in ("load", "include"):
        route = rng.choice(program.routes)
        body = 'match len(city) {\n0 -> Address { city: "" }\n_ -> Address { city }\n}'
        program.add_section(f"on {name}(city: String) -> Address {{ {body} }}", route.cell)
        route.body = f'let _ = idiv(1, len({name}("x").city))\n{route.body}'


def _add_scale(program, consistency, shard=""):
    for cell in program.cells:
        entry = f"shard: {shard}, " if shard and cell == MAIN_CELL else ""
        source = f"scale {{ replicas: 3, {entry}consistency: {consistency}, tolerance: 1 }}"
        program.add_section(source, cell)


@law(0.3)
def strong_scale(deployment, rng):
    _add_scale(deployment.program, "strong")


@law(
    0.7,
    excludes=(
        "rules",
        "unique",
        "foreign_keys",
        "field_references",
        "tenants",
        "workflows",
        "strong_scale",
    ),
)
def weak_scale(deployment, rng):
    _add_scale(deployment.program, rng.choice(["eventual", "causal"]))


@law(0.15, needs_postgres=True)
def postgres(deployment, rng):
    deployment.databases = 1


@law(
    0.1,
    excludes=("strong_scale", "weak_scale", "postgres"),
    may_report=("A166",),
    needs_postgres=True,
)
def sharded_postgres(deployment, rng):
    deployment.databases = 2
    _add_scale(deployment.program, "strong", shard="items")


@law(0.4)
def tiny_cache(deployment, rng):
    deployment.overrides["cache"] = 1  # all generated data would fit the smallest `--cache`


@law(0.08, excludes=("tiny_cache",))
def built_package(deployment, rng):
    deployment.is_built = True


@law(0.6, interrupts=True)
def restart(deployment, rng):
    deployment.stop()
    deployment.start()


@law(0.4, interrupts=True)
def backup_restore(deployment, rng):
    backup = deployment.new_path(".json")
    expect_success("backup", *deployment.data_source, "-o", backup)
    deployment.stop()
    expect_success("restore", backup, *deployment.replace_storage())
    deployment.start()


@law(0.6, interrupts=True, excludes=("waiting_jobs",), keeps_history=False)
def export_import(deployment, rng):
    deployment.settle()  # an export has no jobs
    export = deployment.export(rng.choice(["jsonl", "csv", "sqlite"]))
    deployment.stop()
    deployment.replace_storage()
    deployment.start()
    expect_success("import", *deployment.endpoint, export)


@law(0.3)
def namesakes(deployment, rng):
    """Another file declares the program's names, with other meanings."""
    deployment.program.library = """const RATE = "other"
    type Entry = Bool
    cell type Draft { other: Level }
    cell type Item { other: Draft }
    cell type Level { variants { Low, Circle } }
    cell Batches { on batch() { RATE } }"""


@law(0.4)
def qualified_slots(deployment, rng):
    """Slots are written as `Cell.slot`, beside a cell that has slots of the same names."""
    deployment.program.qualifies_slots = True
