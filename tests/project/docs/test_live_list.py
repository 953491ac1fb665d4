"""The recipe that keeps a list current works in Chromium, as it is printed."""

import re

import pytest

from tests.support.browser import needs_browser, opened_browser
from tests.support.nodes import ServedNode
from tests.support.paths import ROOT

pytestmark = [pytest.mark.slow, needs_browser]

RECIPE = (ROOT / "docs" / "recipes" / "events.md").read_text()
PROGRAM = re.search(r"```soma shop.cell\n(.*?)```", RECIPE, re.DOTALL)[1]
SCRIPT = re.search(r"## Keeping a list current.*?```js\n(.*?)```", RECIPE, re.DOTALL)[1]
PAGE = f"""<!doctype html><script>
const shown = [], streams = [], heard = [];
const showOrders = (orders) => shown.push(orders.join());
window.EventSource = class extends EventSource {{
    constructor(url) {{
        super(url);
        streams.push(this);
        this.addEventListener("placed", (event) => heard.push(event.data));
    }}
}};
{SCRIPT}</script>"""


def next_request(page, held):
    """Return the only request for the list that the test has not answered yet."""
    for _ in range(1_000):
        if held:
            break
        page.wait_for_timeout(30)  # Playwright calls the handlers of routes only while it waits
    assert len(held) == 1
    return held.pop()


def answer(page, route, expected, response=None):
    route.fulfill(response=response or route.fetch())
    page.wait_for_function("expected => shown.at(-1) === expected", arg=expected)


def test_the_list_follows_bursts_failures_and_gaps(tmp_path):
    (tmp_path / "shop.cell").write_text(PROGRAM)
    node = ServedNode(tmp_path, "shop", None, program=tmp_path / "shop.cell")
    with node, opened_browser() as browser:
        page, held = browser.new_page(), []
        page.route("**/page", lambda route: route.fulfill(body=PAGE, content_type="text/html"))
        page.route("**/orders", lambda route: held.append(route))
        page.route("**/changes", lambda route: route.fulfill(status=502), times=1)
        node.wait_ready().call("orders/a")
        page.goto(f"{node.url}/page")

        # The second stream opens, and a burst arrives while the first response is on its way.
        first = next_request(page, held)
        old_list = first.fetch()
        for name in "bcdefgh":
            node.call(f"orders/{name}")
        page.wait_for_function("heard.length === 7")
        assert (held, page.evaluate("streams.length")) == ([], 2)
        answer(page, first, "a", old_list)

        next_request(page, held).fulfill(status=503, json=["an error"])
        next_request(page, held).abort()
        answer(page, next_request(page, held), "a,b,c,d,e,f,g,h")
        page.wait_for_function("!isLoading")
        assert (held, page.evaluate("shown.length")) == ([], 2)

        node.call("orders/i")
        answer(page, next_request(page, held), "a,b,c,d,e,f,g,h,i")
        page.wait_for_function("!isLoading")
        page.evaluate("streams[1].dispatchEvent(new MessageEvent('gap'))")
        next_request(page, held).continue_()
        page.wait_for_function("shown.length === 4")
