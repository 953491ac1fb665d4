"""Random schema changes, with two versions writing side by side, rollbacks and kills.

If `soma migrate` calls a change compatible, no field is lost or misread, and no write is rejected.
The model knows each field by an id, and its values as plain numbers.
"""

from collections import Counter
from random import Random
from typing import NamedTuple

import pytest
import trio

from somac.data.migration_check import compare
from somart.core.backends.sqlite.engine import wall_clock
from somart.core.migrations.runner import CellRunner
from somart.core.model.migration_spec import WrongVersion
from somart.core.schema.deploy import Deploy
from tests.runtime.migrations.migration_programs import spec_of, strong
from tests.runtime.migrations.shared_database import VersionApp, call, in_virtual_time
from tests.support.soak_cases import soak_count
from tests.system.simulation.remote_database import RemoteDatabase


class Field(NamedTuple):
    name: str
    was: str = ""
    optional: bool = False
    default: bool = False
    offset: int = 0

    def __str__(self):
        was = f" [was {self.was}]" if self.was else ""
        optional = "?" if self.optional else ""
        default = f" = {self.offset}" if self.default else ""
        return f"{self.name}: Int{optional}{was}{default}"


class Version(NamedTuple):
    fields: dict[int, Field]
    migrations: tuple = ()
    """For each: the fields before it, the ids of those after it, and whether it reverts."""

    @property
    def source(self):
        forms = [*(one[0] for one in self.migrations), self.fields]
        types = (
            f"cell type V{n} {{ {', '.join(map(str, f.values()))} }}" for n, f in enumerate(forms)
        )
        steps = (migration(n, *one, forms[n + 1]) for n, one in enumerate(self.migrations))
        return f"""{" ".join(types)} cell Shop {{
            memory {{ rows: Map<String, V{len(self.migrations)}> [persistent] }}
            on put(id: String, row: Any) {{ rows.set(id, row) }}
            on one(id: String) {{ rows.get(id) }}
            on remove(id: String) {{ rows.delete(id) }}
            {" ".join(steps)}
        }}"""


def migration(n, old, kept, reverts, new):
    def record(source, target, ids):
        def value(at):
            if at not in source:
                return target[at].offset
            shift = target[at].offset - source[at].offset
            return f"r.{source[at].name}" + (f" + {shift}" if shift else "")

        return f"{{ {', '.join(f'{target[at].name}: {value(at)}' for at in ids if at in target)} }}"

    revert = f"revert rows(r: V{n + 1}) {{ {record(new, old, old)} }}" * reverts
    return f"migrate {n + 1} {{ convert rows(r: V{n}) {{ {record(old, new, kept)} }} {revert} }}"


def changed(rng, old, number):
    """Return the next version. Some changes lack the declaration or migration that they need."""
    fields, name = dict(old.fields), f"f{number}"
    at, field = rng.choice(list(fields.items()))
    kind = rng.choice(["add", "add", "was", "rename", "remove", "shift", "optional"])
    migrates = kind in ("rename", "remove") and rng.random() < 0.8
    if kind == "add":
        fields[number] = Field(name, optional=rng.random() < 0.6, default=rng.random() < 0.5)
    elif kind in ("was", "rename"):
        was = (field.was or field.name) if kind == "was" else ""
        fields[at] = field._replace(name=name, was=was)
    elif kind == "remove" and len(fields) > 1:
        del fields[at]
    elif kind == "shift" and not field.optional:
        fields[at], migrates = field._replace(offset=field.offset + 100), True
    elif not field.default:
        fields[at] = field._replace(optional=not field.optional)
        migrates = False
    return Version(
        fields, old.migrations + ((old.fields, [*fields], rng.random() < 0.6),) * migrates
    )


class Deployment:
    def __init__(self, seed):
        self.rng, self.database, self.rows = Random(seed), RemoteDatabase(wall_clock), {}

    async def start(self, version):
        """Start a node, after one that is killed at some point of its start."""
        for seconds in (self.rng.uniform(0, 0.05), 1000):
            app = VersionApp(version.source, self.database, self.rng.random()).app
            with trio.move_on_after(seconds):
                await Deploy(app, print).prepare()
        return version, app

    async def write(self, version, app):
        key = self.rng.choice("abcde")
        if self.rng.random() < 0.1:
            await call(app, "remove", key)
            self.rows.pop(key, None)
            return
        fields = version.fields.items()
        row = {
            at: self.rng.choice([1, 2, 3, *([None] if one.optional else [])]) for at, one in fields
        }
        await call(
            app, "put", key, {one.name: row[at] and row[at] + one.offset for at, one in fields}
        )
        self.rows[key] = self.rows.get(key, {}) | row

    async def read(self, version, app):
        for key in "abcde":
            found = await call(app, "one", key)
            assert (found is not None) == (key in self.rows)
            if not found:
                continue
            for at, one in version.fields.items():
                value = found.get(one.name)
                wanted = (
                    [self.rows[key][at]]
                    if at in self.rows[key]
                    else [0, *([None] if one.optional else [])]
                )
                assert (value and value - one.offset) in wanted, (key, one, version.source)

    async def serve(self, *nodes):
        for _ in range(6):
            await self.write(*self.rng.choice(nodes))
            await self.read(*self.rng.choice(nodes))

    async def deploy(self, old, version, is_rolling):
        new = await self.start(version)
        if is_rolling:
            await self.serve(old, new)
            if self.rng.random() < 0.5:
                old = await self.start(old[0])
                await self.serve(old, new)
                new = await self.start(version)
                await self.serve(old, new)
        else:
            await self.serve(new)
        while await self.step(new[1]):
            new = await self.start(version) if self.rng.random() < 0.1 else new
            await self.write(*new)
        await self.serve(new)
        if version.migrations != old[0].migrations:
            with pytest.raises(WrongVersion):
                await self.write(*old)
        return new

    async def step(self, app):
        with trio.move_on_after(self.rng.uniform(0, 0.2)):
            return await CellRunner(app, app.migrations, app.migrations.cells[0], print).step(
                3, True
            )
        return True


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [4, soak_count(100)])
def test_a_compatible_change_loses_no_field_and_rejects_no_write(seeds):
    verdicts = Counter()

    async def scenario():
        for seed in range(seeds):
            print("seed", seed)
            run = Deployment(seed)
            node = await run.start(Version({0: Field("f0"), 1: Field("f1", optional=True)}))
            await run.serve(node)
            for number in range(2, 8):
                version = changed(run.rng, node[0], number)
                found = compare(*(spec_of(strong(one.source)) for one in (node[0], version)))
                verdict = found[0].weight if found else "adds"
                verdicts[verdict] += 1
                if verdict != "breaks":
                    node = await run.deploy(node, version, verdict == "adds")

    in_virtual_time(scenario)
    print(dict(verdicts))
    assert verdicts["adds"] > 2 * seeds
    assert min(verdicts["stop"], verdicts["breaks"]) > 0
