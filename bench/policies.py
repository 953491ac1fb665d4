"""Measures the CPU time that a membership policy adds to a page of 50 rows.

Both programs get a signed-in request without sockets. They take turns in short rounds.
"""

from __future__ import annotations

import argparse
import time
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import median

import trio

from somac.codegen import generate, load_in_memory
from somac.load import load_text
from somac.manifest import load_manifest
from somart.core.context.call_context import SYSTEM
from somart.core.http.auth.credentials import credentials_of
from somart.core.http.messages.message import Request
from somart.core.http.servers.application import SiteOptions
from somart.core.node.lifespan import app_lifespan, storage_of
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site

POLICY = 'policy "members" for d in docs { members.has((d.team, caller.user)) }'
PROGRAM = """
cell type Doc { id: Int, team: String, title: String, created: Int }
cell Docs {
    memory {
        members: Map<(String, String), Bool> [persistent]
        docs: Map<Int, Doc> [persistent]
    }
    POLICY
    on fill() -> String {
        members.set(("t1", "ann"), true)
        for id in range(0, 1000) {
            docs.set(id, { id, team: "t{id % 10}", title: "x", created: id })
        }
        issue_token("ann")
    }
    on page(team: String) -> List<Doc> [GET "/teams/{team}", user] {
        docs.values |> filter(d => d.team == team) |> sort_by("created", "desc") |> take(50)
    }
}
"""
SETTINGS = Path(__file__).parents[1] / "examples/conduit/main.cell"
ROUNDS, REQUESTS = 40, 25


async def serve(stack: AsyncExitStack, policy: str, database: str | None) -> tuple[Site, str]:
    program = load_text(PROGRAM.replace("POLICY", policy), "docs.cell", edition="2028").program
    assert program is not None
    spec = load_in_memory(generate(program, load_manifest(str(SETTINGS))[0], runtime="somart"))
    app = await stack.enter_async_context(
        app_lifespan(spec, storage_of(spec, None, database), False)
    )
    credentials = credentials_of(spec, environment={"CONDUIT_SECRET": "s" * 40})
    site = Site(app, spec.live[0], SiteOptions(credentials=credentials), ServerLog(requests=False))
    site.open()
    return site, await app.invoke("Docs", "fill", caller=SYSTEM)


async def page(site: Site, token: str) -> None:
    request = Request("GET", "/teams/t1", {b"authorization": f"Token {token}".encode()})
    response = await site.respond(request, False)
    assert response.body.count(b'"id"') == 50, response.body


async def cpu(site: Site, token: str) -> float:
    began = time.process_time()
    for _ in range(REQUESTS):
        await page(site, token)
    return (time.process_time() - began) / REQUESTS * 1e6


async def main(database: str | None) -> None:
    async with AsyncExitStack() as stack:
        sites = [await serve(stack, policy, database) for policy in ("", POLICY)]
        rounds = [[await cpu(*one) for one in sites] for _ in range(ROUNDS)]
    without, protected = map(median, zip(*rounds, strict=True))
    added = median(after / before - 1 for before, after in rounds)
    print(f"CPU per page: {without:.0f} µs, with the policy {protected:.0f} µs ({added:+.1%})")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--database", help="the URL of an empty PostgreSQL database")
    trio.run(main, parser.parse_args().database)
