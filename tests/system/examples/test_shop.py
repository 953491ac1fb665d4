"""The ticket shop example: its checks, its tests, and what a stranger gets from a buyer's route."""

import re
import shutil

import pytest

from somac.cli import run_command
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

FOLDER = ROOT / "examples/shop"
MAIN = str(FOLDER / "main.cell")
STRANGERS = """use tests::fixtures

test "strangers get nothing" {
    let gig = Given.gig(4)
    let order = Given.order(gig.product).id
    let leaving = Given.order(gig.product).id
    as_user(())
    let cart = open_cart("gig", [{ product: gig.product }]).id
    let secret = open_cart("gig", [{ product: gig.product }]).secret
    join_waitlist("gig", gig.product, "one@example.com")
    Given.buyer_of(leaving)
    cancel_my_order(leaving)
    as_user(())
    let ids = { carts: cart, orders: order, offers: waiters.values[0].id }
    let bodies = { lines: { product: gig.product }, order: { email: "e@example.com", name: "E" } }
    let before = [carts.values, orders.values, tickets.values, waiters.values, quotas.values]
    for (method, route) in ROUTES {
        let path = replace(route, "ID", to_string(ids[split(route, "/")[3]]))
        let json = bodies[split(route, "/")[-1]]
        let request = if json == () { {} } else { { json } }
        assert send_request(method, path, request).status == 404
        let headers = { "X-Secret": secret }
        assert send_request(method, path, { ...request, headers }).status == 404
        as_user("eve")
        assert send_request(method, path, request).status == 404
        as_user(())
    }
    assert before == [carts.values, orders.values, tickets.values, waiters.values, quotas.values]
}
"""


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_check_has_no_warning_and_the_tests_pass(capsys):
    assert run_command(["fmt", "--check", *map(str, FOLDER.rglob("*.cell"))]) == 0
    capsys.readouterr()
    assert run_command(["check", MAIN]) == 0
    assert "".join(capsys.readouterr()) == "✓ All checks passed.\n"
    assert run_command(["test", MAIN]) == 0
    assert run_command(["access", MAIN, "--check"]) == 0


def without_guards(folder):
    """Copy the shop with public routes for buyers, and return those routes."""
    shutil.copytree(FOLDER, folder)
    routes = []
    for file in (folder / "lib").glob("*.cell"):
        text = file.read_text("utf-8")
        routes += re.findall(r'\[\s*(GET|POST|DELETE) "(/my/[^"]+)"', text)
        # With public routes, the checker asks whether only the caller's cart is meant.
        text = text.replace("on close(cart: Cart) {", "on close(cart: Cart) [per_user] {")
        file.write_text(text.replace("role(buyer)", "public"), "utf-8")
    listed = ", ".join(f'("{method}", "/api{x.replace("{id}", "ID")}")' for method, x in routes)
    (folder / "tests/strangers.cell").write_text(STRANGERS.replace("ROUTES", f"[{listed}]"))
    return routes


def test_without_its_guard_a_route_gives_a_stranger_nothing(tmp_path, capsys):
    assert len(without_guards(tmp_path / "shop")) == 8
    assert run_command(["test", "shop/tests/strangers.cell"]) == 0, capsys.readouterr()


def test_that_check_fails_for_a_route_that_bypasses_the_policies(tmp_path, capsys):
    without_guards(tmp_path / "shop")
    file, route = tmp_path / "shop/lib/orders.cell", 'GET "/my/orders/{id}", public'
    file.write_text(file.read_text("utf-8").replace(route, f"{route}, bypass_policies"), "utf-8")
    assert run_command(["test", "shop/tests/strangers.cell"]) == 1
    assert "GET /api/my/orders/1 → 200" in capsys.readouterr().err
