"""The check of two sources, the dry run and the start agree about a changed `scale` section."""

import json
import shutil
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from somac.cli import run_command
from somart import App
from somart.cluster.join_checks import BootError, prepare
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.node.options import ServeOptions
from somart.core.schema.deploy import Deploy
from tests.backends.stores.engine_hosts import of_three
from tests.runtime.migrations.migration_programs import spec_of
from tests.runtime.migrations.shared_database import until

pytestmark = pytest.mark.slow


def program(*levels):
    return "\n".join(
        f"""cell {name} {"" if level else "[local]"} {{
            memory {{ rows: Map<String, Int> [persistent] }}
            {level and f"scale {{ replicas: 3, consistency: {level} }}"}
            on add_{name}(key: String) {{ rows.set(key, 1)  rows.len }}
        }}"""
        for name, level in zip("AB", levels, strict=True)
    )


MIXED, EVENTUAL = ("eventual", "strong"), ("eventual", "eventual")
# The old levels, the new ones, and the size from which a cluster cannot make the change.
CHANGES = {
    MIXED: {
        ("causal", "strong"): None,
        ("eventual, shard: rows, tolerance: 1", "strong"): None,
        ("strong", "strong"): 2,
        ("", "strong"): 2,
        EVENTUAL: 1,
    },
    EVENTUAL: {MIXED: 1},
}


@asynccontextmanager
async def standalone(folder, spec):
    with App(spec, StandaloneEngine(folder)) as app:
        yield [app]


async def start_and_add(folder, members, source, key):
    host = of_three(folder, members) if members else partial(standalone, folder / "n0")
    with trio.fail_after(30):
        async with host(spec_of(source)) as apps:
            await Deploy(apps[0], pytest.fail).prepare()
            sizes = [await apps[0].invoke(name, f"add_{name}", [key]) for name in "AB"]
            await until(lambda: not (members and apps[0].engine.log.unflushed_keys()))
    return sizes


@pytest.mark.parametrize(("old", "members"), [(MIXED, 0), (MIXED, 1), (MIXED, 2), (EVENTUAL, 1)])
def test_one_verdict(tmp_path, capsys, old, members):
    def findings(source):
        words = [str(tmp_path / name) for name in (source, "new.cell")]
        run_command(["migrate", "--check", "--json", *words])
        found = json.loads(capsys.readouterr().out)["findings"]
        # The data does not record a slot's properties.
        found = [one for one in found if "[local] is new" not in one["text"]]
        return {f"{one['text']}: {one['hint']}": one["weight"] for one in found}

    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (tmp_path / "old.cell").write_text(program(*old))
    trio.run(start_and_add, tmp_path / "data", members, program(*old), "a")
    for number, (new, size) in enumerate(CHANGES[old].items()):
        (tmp_path / "new.cell").write_text(source := program(*new))
        of_sources, of_data = findings("old.cell"), findings("data/n0")
        broken = [text for text, weight in of_data.items() if weight == "breaks"]
        assert of_data.keys() == of_sources.keys() != set()
        assert ("breaks" in of_sources.values()) == bool(size)
        assert bool(broken) == bool(size and members >= size), new

        copy = shutil.copytree(tmp_path / "data", tmp_path / str(number))
        if broken:
            with pytest.raises(BootError) as refused:
                prepare(spec_of(source), ServeOptions(data=copy / "n0"), pytest.fail)
            assert [text for text in broken if text not in str(refused.value)] == []
            continue
        prepare(spec_of(source), ServeOptions(data=copy / "n0"), pytest.fail)
        if members < 2:  # this host cannot restart a larger cluster
            assert trio.run(start_and_add, copy, members, source, "b") == [2, 2]
