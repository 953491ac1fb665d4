"""A long history applies without a manual call, also to data that skips all of it."""

import re

import pytest

from somac.cli.data_commands.migrate_baseline import read_version
from somac.data.missing_migrations import Previous
from somart.core.base import limits
from somart.core.schema.model import schema_of
from tests.runtime.migrations.deploy_law import SHORTER_SECONDS, Verdict
from tests.runtime.migrations.deployments import Deployment, request, wait_for
from tests.runtime.migrations.migration_project import Project
from tests.runtime.migrations.shop_history import DEPLOYS, SHOP


def apply(shop, change, deployed):
    """Edit the program, and add what `--write` would, without its costly checks."""
    shop.edit(change.edits)
    if change.values is None:
        return
    version = read_version(str(shop.main), is_checked=False)
    missing = version.missing_since(
        Previous(schema_of(deployed)), change.convert, (), change.backfill
    )
    (file,) = missing.files.values()
    if not shop.files:
        shop.main.with_name("migrations").mkdir()
        shop.main.write_text(f"use migrations\n{shop.main.read_text()}")
    text = file.text()
    if change.revert:
        text = f"{text.rstrip()[:-1]}revert {change.revert}\n}}\n"
    (shop.main.with_name("migrations") / file.name).write_text(text)
    shop.fill(*change.values)


def verdicts_of(shop):
    deployed = shop.spec()
    for name, changes in DEPLOYS.items():
        for change in changes:
            apply(shop, change, deployed)
        verdict = Verdict(deployed, shop.spec())
        if acceptance := re.search(r'accepts\("\w+"\)', verdict.text):
            shop.edit({"[rows(orders)]": f"[rows(orders), {acceptance[0]}]"})
            verdict = Verdict(deployed, shop.spec())
        assert verdict.plan, verdict.text
        yield name, verdict
        deployed = verdict.new


async def is_migrated(app):
    cells = app.migrations.cells
    return all(cell.fence(app.engine.hints())[0].done == cell.version for cell in cells)


def rows_after(folder, first, later):
    """Start three runs, deploy the `later` versions, end two of the runs, and return all rows."""
    service = Deployment("single", folder, "")

    def call(path, body=None):
        status, result, _ = request(service.ports[0], path, body, cookie)
        assert status == 200, result
        return result

    try:
        assert not service.start(first, [0])
        _, _, cookie = request(service.ports[0], "/login", {"name": "ann"})
        for number in (1, 2, 3):
            call("/place", {"id": number, "cents": 150})
        wait_for(lambda: call("/runs") == ["waiting"] * 3, service.logs)
        for spec in later:
            assert not (refusal := service.replace(spec, [0])), refusal
            wait_for(lambda: service.nodes[0].call(is_migrated), service.logs)
        call("/decide", {"id": 1, "yes": True})
        call("/decide", {"id": 2, "yes": False})
        wait_for(lambda: call("/runs") == ["done", "failed", "waiting"], service.logs)
        return call("/rows")
    finally:
        service.stop([0])


@pytest.mark.slow
def test_the_first_data_ends_like_data_that_ran_every_version(tmp_path, capsys, monkeypatch):
    for name, seconds in SHORTER_SECONDS.items():
        monkeypatch.setattr(limits, name, seconds)
    verdicts = dict(verdicts_of(Project(tmp_path, capsys, SHOP)))
    first = verdicts["compatible edits"].old
    versions = [verdict.new for verdict in verdicts.values()]
    rows = rows_after(tmp_path / "staging", first, versions[-1:])
    assert rows == rows_after(tmp_path / "production", first, versions)
    orders, line_keys, *_, cities, used = rows
    assert [(order["status"], order["lang"], order["origin"]) for order in orders] == [
        (status, "de", "web") for status in ("paid", "cancelled", "paid")
    ]
    assert (line_keys, cities, used) == (["L1", "L2", "L3"], ["Ulm"], [[n, "V"] for n in (1, 2, 3)])
    stops = [name for name, verdict in verdicts.items() if verdict.plan.downtime]
    assert stops == ["a removed variant", "a new key"]
