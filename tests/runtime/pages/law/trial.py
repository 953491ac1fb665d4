"""Runs the law of pages on one project (contributing/model-tests.md).

One twin gets the posts of forms, and the other the requests of their routes.
"""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Mapping
from random import Random
from typing import NamedTuple
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

from somac.frontend import nodes as n
from somac.frontend.declarations.tenant_roles import tenant_declarations
from somac.frontend.program import handlers_of
from somac.manifest import load_manifest
from tests.runtime.pages.law import sights
from tests.runtime.pages.law.inputs import MARK, Route, Typist, controls
from tests.runtime.pages.law.probes import add_probes
from tests.runtime.pages.law.sights import Violation, require
from tests.runtime.pages.law.twins import Twin
from tests.runtime.pages.visitor import Shown, fields_of
from tests.support.programs import compile_program, load_program

_HTML = {"accept": "text/html"}
_FORM = _HTML | {"content-type": "application/x-www-form-urlencoded"}
_ANONYMOUS = "anonymous"
_LIMITED = 429
_TURNED_AWAY = "Others edit items."
"""The message of the generated check that depends only on the caller."""


class World(NamedTuple):
    """The code that fills a program, its users with their roles, and values worth typing.

    Some users have `claims`, and `mailed` has the addresses to which no page links. A page
    outside any tenant may also show what the routes in `bypassing` return to its user.
    """

    seed: str
    users: dict[str, list[str]]
    hints: dict[str, list]
    claims: Mapping[str, dict] = frozendict()
    mailed: tuple[str, ...] = ()
    bypassing: tuple[str, ...] = ()


class Place(NamedTuple):
    """A user at the address of a page."""

    user: str
    address: str

    def below(self, suffix):
        return self.address.removesuffix("/") + suffix


class Project:
    """A compiled program with probes. It changes the files beside `main`."""

    def __init__(self, main, world):
        self.world = world
        self.pages = add_probes(main, world.seed)
        self.buttons = [button for page in self.pages for button in page.buttons]
        self._program = load_program(main.read_text("utf-8"), path=str(main))
        self.spec = compile_program(self._program, load_manifest(main)[0])
        handlers = (x for cell in self._program.live for x in handlers_of(cell).values())
        posts = {x.routes[0].path for x in handlers if x.page_role == n.BUTTON_POST}
        assert posts == {f"{self.path_of(x.page).rstrip('/')}/-/{x.name}" for x in self.buttons}
        self._patterns = {
            page: re.compile(re.sub(r"\{(\w+)\}", r"(?P<\1>[^/]+)", self.path_of(page)))
            for page in self.pages
        }

    def route_of(self, cell, handler):
        return handlers_of(self._program.cells_by_name[cell])[handler].routes[0]

    def path_of(self, page):
        return self.route_of(page.cell, page.name).path

    def page_at(self, address):
        return next((page for page, x in self._patterns.items() if x.fullmatch(address)), None)

    def tenant_at(self, address):
        return self._patterns[self.page_at(address)].fullmatch(address).groupdict().get("org")

    def leaves_tenant(self, address, values):
        """Return whether a form has been given another tenant than that of its page."""
        org = self.tenant_at(address)
        return bool(tenant_declarations(self._program)) and not sights.is_of_tenant(values, org)


class Trial:
    """Random steps on pairs of twins. Raises Violation."""

    def __init__(self, project, seed):
        self._project = project
        self._rng = Random(seed)
        self._typist = Typist(self._rng, project.world.hints)
        self._users = [*project.world.users, _ANONYMOUS]
        self._forms = self._routes = self._openapi = None
        self._addresses = {page: [] for page in project.pages}
        self._offers = {button: [] for button in project.buttons}
        """The places at which each button has been seen."""
        self._versions = defaultdict(list)
        """The values that each row has had, by its slot and key."""
        self.accepted = Counter(dict.fromkeys(project.buttons, 0))
        self.counts = Counter()

    @property
    def unposted(self):
        return [button for button, count in self.accepted.items() if not count]

    async def run(self, places, steps, starts=1):
        """Fill two new stores, and take `steps` after each start of their nodes."""
        self._forms, self._routes = (Twin(self._project.spec, place) for place in places)
        for start in range(starts):
            async with self._forms.running(), self._routes.running():
                if start == 0:
                    await self._fill()
                for _ in range(steps):
                    await self._step()

    async def _fill(self):
        for user in self._project.world.users:
            await self._log_in(user)
        for twin in (self._forms, self._routes):
            seeded = await twin.change(0, "ann", "POST", "/law/seed")
            assert seeded.status == 200, seeded.body
        self._versions.clear()
        self._record_versions(await self._forms.state("ann"))
        if self._openapi is None:
            self._openapi = (await self._routes.send(_ANONYMOUS, "GET", "/openapi.json")).json
            await self._explore()

    def _record_versions(self, state):
        for slot, pairs in state["slots"].items():
            for pair in pairs:
                if pair not in (versions := self._versions[slot, str(pair["left"])]):
                    versions.append(pair)

    def _with_earlier_versions(self, slots):
        return {
            slot: [
                old for pair in pairs for old in (pair, *self._versions[slot, str(pair["left"])])
            ]
            for slot, pairs in slots.items()
        }

    async def _log_in(self, user):
        world = self._project.world
        claims = world.claims.get(user, {})
        login = json.dumps({"user": user, "roles": world.users[user], "claims": claims})
        for twin in (self._forms, self._routes):
            assert (await twin.send(user, "POST", "/law/login", login)).status == 200

    async def _explore(self):
        """Follow the links of the users in turn, until each button has been offered."""
        paths = map(self._project.path_of, self._project.pages)
        starts = [path for path in paths if "{" not in path]
        for user in self._users:
            addresses = [*starts, *self._project.world.mailed]
            for address in addresses:  # grows
                shown = await self._visit(Place(user, address))
                links = (link["href"] for link in shown.document.find_all("a"))
                new = (x for x in dict.fromkeys(links) if x not in addresses and "?" not in x)
                addresses += list(filter(self._project.page_at, new))
            if all(self._offers.values()):
                return
        missing = [str(button) for button, places in self._offers.items() if not places]
        raise AssertionError(f"the world offers nobody {missing}")

    # --- what users see ---

    async def _show(self, place, address, fields=None, echoes=True):
        """Request an address that belongs to the page of `place`, and check the response's text.

        With `echoes`, it may repeat the texts of the request.
        """
        if fields is None:
            sent, response = "", await self._forms.send(place.user, "GET", address, "", _HTML)
        else:
            sent = urlencode(fields, doseq=True)
            request = (place.user, "POST", address, sent, _FORM)
            response = await self._forms.change(self.counts["steps"], *request)
        require(response.status < 500, f"{address} fails: {response.body}")
        shown = Shown(None, address, response)
        allowed = set(MARK.findall(address + sent if echoes else ""))
        if set(MARK.findall(response.body)) - allowed:
            slots = (await self._forms.send(place.user, "GET", "/law/visible")).json["slots"]
            if shown.document.select_one(".ui-history"):
                slots = self._with_earlier_versions(slots)
            tenant = self._project.tenant_at(place.address)
            allowed |= sights.visible_marks(slots, tenant)
            if tenant is None:
                for route in self._project.world.bypassing:
                    revealed = await self._forms.send(place.user, "GET", route)
                    allowed.update(MARK.findall(revealed.body))
        self.counts["texts"] += sights.check_text(shown, allowed)
        self.counts["responses"] += 1
        return shown

    async def _visit(self, place, query=""):
        """Return a page, after checking its tables and noting its buttons."""
        page = self._project.page_at(place.address)
        shown = await self._show(place, place.address + query)
        if shown.status != 200:
            return shown
        for prefix, anchors in sights.listed_anchors(shown).items():
            rows = (
                await self._forms.send(place.user, "GET", place.below(f"/law/{prefix}rows"))
            ).json
            org = self._project.tenant_at(place.address)
            expected = {x["anchor"] for x in rows if sights.is_of_tenant(x["row"], org)}
            require(anchors <= expected, f"{place} lists the hidden rows {anchors - expected}")
            is_whole = not query and not shown.document.find(rel="next")
            require(anchors == expected or not is_whole, f"{place} lacks {expected - anchors}")
            self.counts["tables"] += 1
        self.counts["totals"] += sights.check_totals(shown)
        if place.address not in self._addresses[page]:
            self._addresses[page].append(place.address)
        for button in page.buttons:
            if _offered_keys(shown, button) and place not in self._offers[button]:
                self._offers[button].append(place)
        return shown

    async def _pry(self, place, shown):
        """Ask the search boxes and filters of a page or a form for rows that may be hidden."""
        stored = str((await self._forms.state(place.user))["slots"])
        mark = self._rng.choice(MARK.findall(stored))
        for source in sorted({x["data-source"] for x in shown.document.select(".ui-lookup")}):
            for words in ("", mark):
                await self._show(place, f"{source}&q={words}", echoes=False)
                self.counts["lookups"] += 1
        names = [control["name"] for control in shown.document.select(".ui-filters [name]")]
        if names:
            name = self._rng.choice(names)
            value = mark if name.endswith("q") else self._rng.randint(1, 6)
            await self._visit(place, f"?{urlencode({name: value})}")

    # --- what users do ---

    async def _step(self):
        rng = self._rng
        if self.unposted and rng.random() < 0.4:
            button = rng.choice(self.unposted)
            await self._press(button, self._offers[button][0])
            return
        button = rng.choice(self._project.buttons)
        place = rng.choice(self._offers[button])
        if rng.random() < 0.4:
            address = rng.choice([place.address, *self._addresses[button.page]])
            if rng.random() < 0.3:
                address = re.sub(r"(?<=/)\d+", lambda _: str(rng.randint(1, 2)), address, count=1)
            place = Place(rng.choice(self._users), address)
        for _ in range(rng.choice([1, 1, 1, 4])):  # a series reaches the rate limits
            await self._press(button, place)

    async def _press(self, button, place):
        rng = self._rng
        self.counts["steps"] += 1
        page = await self._visit(place)
        if rng.random() < 0.3:
            await self._pry(place, page)
        offered = _offered_keys(page, button)
        probe = await self._forms.send(place.user, "GET", place.below(f"/law/{button.name}"))
        calls = probe.json if probe.status == 200 else []
        assert len(offered) <= len(calls), probe.body
        if not calls:
            return
        likely = [call for call in calls if _query(call["key"]) in offered]
        call = rng.choice(likely if likely and rng.random() < 0.75 else calls)
        declared = self._project.route_of(*button.route)
        route = Route(self._openapi, declared.method, declared.path)
        address = place.below(f"/-/{button.name}?{urlencode(call['key'], quote_via=quote)}")
        fields, values, is_filled = await self._fill_in(place, address, route, call)
        request = (self.counts["steps"], place.user, *route.request(values))
        if rng.random() < 0.15:
            await self._call_route(request)
        else:
            leaves_tenant = self._project.leaves_tenant(place.address, values)
            is_offered = _query(call["key"]) in offered and not leaves_tenant
            await self._post(button, place, (address, fields), request, is_offered, is_filled)
        ours, theirs = [await twin.state(place.user) for twin in (self._forms, self._routes)]
        if ours != theirs:
            raise Violation(f"{button} and {request} store different data: {_diff(ours, theirs)}")
        self._record_versions(ours)
        if ours["user"] != place.user and place.user != _ANONYMOUS and rng.random() < 0.7:
            await self._log_in(place.user)  # a button has ended the session

    async def _fill_in(self, place, address, route, call):
        """Return the fields of a form's post, the same arguments for its route, and whether the
        form has shown a stored row.
        """
        given = route.flattened(call["given"])
        opened = await self._show(place, address)
        form = opened.document.select_one("form.ui-form")
        if form and self._rng.random() < 0.3:
            await self._pry(place, opened)
        fields = fields_of(form) if form else {}
        kept = call["from"] if form and call["from"] else {}
        values = dict(given)
        for name, schema in route.fields.items():
            if name in given:
                if schema.get("type") == "integer":  # a forged control must not replace it
                    fields[name] = [self._rng.randint(1, 3)]
            elif name in kept and self._rng.random() < 0.6:
                values[name] = kept[name]
            else:
                values[name] = self._typist.value(name, schema)
                fields = {x: y for x, y in fields.items() if x.partition("[")[0] != name}
                fields |= controls(name, schema, values[name])
        return fields, values, bool(kept)

    async def _call_route(self, request):
        """Send both twins the route's request, which uses up the limits that it shares."""
        status = (await self._forms.change(*request)).status
        if status != _LIMITED:
            other = (await self._routes.change(*request)).status
            require(status == other, f"{request} gets {status} after forms, and else {other}")
        self.counts["route requests"] += 1

    async def _post(self, button, place, post, request, is_offered, is_filled):
        """Post a form, and send the other twin the route's request unless only the page objects.

        A post that the page rejects may count against a limit, so this twin reaches it first.
        """
        shown = await self._show(place, *post)
        is_accepted = shown.status == 303 and not shown.headers["location"].startswith("/login?")
        self.counts[f"{'offered' if is_offered else 'forged'} posts"] += 1
        self.counts[f"status {shown.status}"] += 1
        require(
            not (is_filled and _TURNED_AWAY in shown.source),
            f"{place} gets a filled form at {post[0]}, although its route turns them away",
        )
        if is_accepted or (is_offered and shown.status != _LIMITED):
            response = await self._routes.change(*request)
            errors = shown.texts(".ui-error, .ui-errors")
            outcomes = f"{post} gets {shown.status} {errors}, and {request} {response}"
            require(response.status < 400 or not is_accepted, f"the route refuses: {outcomes}")
            require(response.status >= 400 or is_accepted, f"only the form refuses: {outcomes}")
        require(is_offered or not is_accepted, f"{place} can post {post}, which is not offered")
        self.accepted[button] += is_accepted


def _query(key):
    return {name: str(value) for name, value in key.items()}


def _offered_keys(shown, button):
    """Return the key of each row in which a page has a button enabled, or `{}` outside a table."""
    elements = shown.document.select("main a, main form")  # a menu may repeat a page's button
    targets = (x.get("href") or x.get("action", "") for x in elements)
    own = (x for x in map(urlsplit, targets) if x.path.endswith(f"/-/{button.name}"))
    return [{x: y for x, y in parse_qsl(url.query) if x.startswith("row_")} for url in own]


def _diff(ours, theirs):
    ours, theirs = ({**state, **state["slots"], "slots": ()} for state in (ours, theirs))
    return {name: (ours[name], theirs[name]) for name in ours if ours[name] != theirs[name]}
