"""Takes a screenshot of every page of the rentals example, and tests each with axe.

    python -m tests.project.docs.rentals_pictures OUT [--match REGEX] [--no-axe]

It follows the links of three firms: an empty one, a realistic one, and one with very long texts,
which a tenant and a contractor visit too. A file such as `OUT/long/orgs-N-invoices.phone.dark.png`
shows one address of each kind, and `--match` selects among these names. The exit status is 1 if a
page has a violation, is wider than its screen, or hides a button.
"""

import argparse
import re
import sys
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urljoin, urlsplit

from axe_playwright_python.sync_playwright import Axe
from bs4 import BeautifulSoup
from playwright.sync_api import BrowserContext, Page

from tests.project.docs.rentals_content import LONG_NAME, fill
from tests.support.browser import HIDDEN_BUTTONS, opened_browser
from tests.support.nodes import ServedNode
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

PROGRAM = ROOT / "examples/rentals/main.cell"
FIRMS = {"empty": "Neubau GmbH", "realistic": "Linden Properties", "long": LONG_NAME[:80]}
SCREENS = {"desktop": {"width": 1360, "height": 860}, "phone": {"width": 375, "height": 760}}
EMAIL, PASSWORD = "anna.schneider@example.com", "eleven green lindens"


def call(context: BrowserContext, origin: str, method: str, path: str, body: Any) -> Any:
    headers = {"Origin": origin}
    response = context.request.fetch(f"/api{path}", method=method, data=body, headers=headers)
    assert response.ok, f"{method} {path}: {response.status} {response.text()}"
    return response.json() if response.body() else None


def name_of(address: str) -> str:
    """Return a name that the addresses of one page share, whatever row they are about."""
    path = re.sub(r"\d+", "N", urlsplit(address).path)
    return re.sub(r"\W+", "-", path).strip("-") or "home"


def pages_from(context: BrowserContext, start: str, within: str) -> Iterator[str]:
    """Yield one address of each page that links lead to, if its path matches `within`."""
    pending, seen = [start], {name_of(start)}
    while pending:
        response = context.request.get(pending.pop(0), headers={"Accept": "text/html"})
        if not response.headers.get("content-type", "").startswith("text/html"):
            continue
        yield response.url
        for link in BeautifulSoup(response.text(), "html.parser").select("a[href]"):
            address = urljoin(response.url, str(link["href"]))
            is_own = urlsplit(address).netloc == urlsplit(response.url).netloc
            if is_own and re.match(within, urlsplit(address).path) and name_of(address) not in seen:
                seen.add(name_of(address))
                pending.append(address)


def problems_of(page: Page, uses_axe: bool) -> Iterator[str]:
    if page.evaluate("document.documentElement.scrollWidth > innerWidth"):
        yield "it is wider than the screen"
    if hidden := page.evaluate(HIDDEN_BUTTONS):
        yield f"it hides the buttons {sorted(set(hidden))}"
    if uses_axe:
        for violation in Axe().run(page).response["violations"]:
            yield f"{violation['id']} at {violation['nodes'][0]['html'][:200]}"


def photograph(page: Page, group: str, address: str, options: argparse.Namespace) -> Iterator[str]:
    """Take the screenshots of an address, and yield its problems."""
    for screen, size in SCREENS.items():
        stem = f"{group}/{name_of(address)}.{screen}"
        names = {scheme: f"{stem}.{scheme}.png" for scheme in ("light", "dark")}
        wanted = {scheme: name for scheme, name in names.items() if re.search(options.match, name)}
        if wanted:
            page.set_viewport_size(size)
            page.goto(address)
        for scheme, name in wanted.items():
            page.emulate_media(color_scheme=scheme)
            page.screenshot(path=options.out / name, full_page=True, caret="initial")
            yield from (f"{name}: {problem}" for problem in problems_of(page, options.axe))


def sign_up(node: ServedNode, context: BrowserContext, email: str) -> None:
    call(context, node.url, "POST", "/password-links", {"email": email})
    mailed = dict(parse_qsl(node.wait_for_log(rf"Mail to {email}: .*/password#(\S+)")[1]))
    check = partial(context.request.post, "/api/password-links/check", data=mailed)
    wait_until(lambda: check().ok, "the link works")
    call(context, node.url, "POST", "/password", mailed | {"password": PASSWORD})


def tour(node: ServedNode, context: BrowserContext) -> Iterator[tuple[str, str]]:
    """Yield each address with its group, while the context is in the state to open it."""
    api = partial(call, context, node.url)

    def pages(group: str, start: str, within: str) -> Iterator[tuple[str, str]]:
        return ((group, address) for address in pages_from(context, start, within))

    yield from pages("visitor", "/login", "/")
    yield "visitor", "/no-such-page"
    sign_up(node, context, EMAIL)
    for group, name in FIRMS.items():
        org = api("POST", "/orgs", {"name": name})["id"]
        outsiders = fill(api, org, is_long=group == "long") if group != "empty" else {}
        within = rf"/orgs/{org}\b|/api/(?!orgs)"
        yield from pages(group, f"/orgs/{org}", within)
    yield from pages("account", "/", "/(?!orgs|api)")
    for role, person in outsiders.items():  # those of the last firm
        email = f"{role}@example.com"
        api("POST", f"/orgs/{org}/invitations", {"email": email, "role": role})
        sign_up(node, context, email)
        api("POST", f"/orgs/{org}/members", {})
        api("POST", "/login", {"email": EMAIL, "password": PASSWORD})
        api("PUT", f"/orgs/{org}/members/{email}/person", {"person": person})
        api("POST", "/login", {"email": email, "password": PASSWORD})
        yield from pages(role, f"/orgs/{org}", within)
        api("POST", "/login", {"email": EMAIL, "password": PASSWORD})


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path)
    parser.add_argument("--match", default="")
    parser.add_argument("--axe", action=argparse.BooleanOptionalAction, default=True)
    options = parser.parse_args()
    count = 0
    problems: list[str] = []
    with (
        tempfile.TemporaryDirectory() as folder,
        ServedNode(Path(folder), "rentals", None, "--data", folder, program=PROGRAM) as node,
        opened_browser() as browser,
    ):
        context = browser.new_context(base_url=node.wait_ready().url, timezone_id="Europe/Berlin")
        page = context.new_page()
        for group, address in tour(node, context):
            count += 1
            problems += photograph(page, group, address, options)
    print(*problems, f"{count} pages, {len(problems)} problems", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
