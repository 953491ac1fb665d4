"""Compares the verdicts on a program with pages with runs in which a browser presses buttons."""

from io import StringIO

from somart.core.http.messages.message import Request
from somart.core.http.servers.application import SiteOptions
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from tests.compiler.verify.page_programs import ROW_IDS, generate_with_pages
from tests.compiler.verify.verdict_trial import CALLS, Deployment, Trial
from tests.support.exchanges import respond

_FORM = {b"host": b"localhost", b"content-type": b"application/x-www-form-urlencoded"}


class PageTrial(Trial):
    """No button may break a proved rule."""

    def __init__(self, seed, generator=generate_with_pages):
        super().__init__(seed, generator)

    async def _random_run(self):
        await (nodes := Deployment()).start(self._spec)
        log = ServerLog(requests=False, stream=StringIO())
        site = Site(nodes.apps[0], self._spec.cells[-1], SiteOptions(), log)
        site.open()
        for _ in range(CALLS):
            await nodes.call(0, "add", self._rng.choice(self.sample.routes["add"]))
            button, row = self._rng.choice(self.sample.buttons), self._rng.choice(ROW_IDS)
            request = Request("POST", f"/-/{button}?row_id={row}", dict(_FORM), b"")
            response = await respond(site, request, local=True)
            self.counts[f"buttons {'pressed' if response.status == 303 else 'rejected'}"] += 1
            await self._check_rules(nodes, f"the button {button}")
