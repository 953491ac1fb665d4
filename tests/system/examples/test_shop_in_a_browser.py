"""An organiser and buyers use the ticket shop in Chromium, on one node and on two with PostgreSQL.

With `SHOP_PICTURES=FOLDER`, it saves screenshots of each page at two sizes.
"""

import hmac
import json
import os
import re
import sys
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle
from pathlib import Path
from urllib.parse import urljoin

import pytest
from playwright.sync_api import expect

from tests.support.browser import HIDDEN_BUTTONS, needs_browser
from tests.support.commands import call_soma
from tests.support.nodes import Node
from tests.support.paths import ROOT
from tests.support.programs import share_bytecode
from tests.support.waiting import WAIT_SECONDS, wait_until

pytestmark = [pytest.mark.slow, needs_browser]

MAIN = ROOT / "examples/shop/main.cell"
ANN, BOB, BUYER, WALT = (f"{name}@example.com" for name in ("ann", "bob", "buyer", "walt"))
PASSWORD = "earl-grey-at-four"
WEBHOOK_SECRET = "whsec_only-for-this-test"
SIZES = {"phone": {"width": 390, "height": 844}, "desktop": {"width": 1280, "height": 800}}


class Provider(ThreadingHTTPServer):
    """Responds to refunds with its `statuses`, and then with 200 once `may_confirm` is set."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Responding)
        self.statuses = []
        self.may_confirm = threading.Event()


class _Responding(BaseHTTPRequestHandler):
    def do_GET(self):
        self.reply("text/html", f"<main>Provider: {self.path}</main>")

    def reply(self, content_type, text, status=200):
        self.send_response_only(status)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_POST(self):
        sent = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/sessions":
            url = f"http://127.0.0.1:{self.server.server_port}/pay/{sent['amount']}"
            self.reply("application/json", json.dumps({"url": url}))
            return
        if self.server.statuses:
            status = self.server.statuses.pop(0)
        else:
            self.server.may_confirm.wait(WAIT_SECONDS)
            status = 200
        outcome = {"status": "succeeded"} if status == 200 else {}
        with suppress(ConnectionError):  # the attempt has timed out
            self.reply("application/json", json.dumps(outcome), status)


class Visitor:
    """A browser tab that opens each address on the next node."""

    def __init__(self, page, nodes):
        self.page, self._nodes, self._turns = page, nodes, cycle(nodes)

    def open(self, path):
        self.page.goto(next(self._turns).url + path)

    @property
    def path(self):
        return re.sub(r"^http://[^/]+|[?#].*", "", self.page.url)

    def press(self, name, row=None):
        scope = self.row(row) if row else self.page.locator("main")
        control = scope.locator("a, button").get_by_text(name, exact=True).first
        with self.page.expect_navigation():
            control.click()

    def submit(self, **fields):
        for name, value in fields.items():
            control = self.page.locator(f".ui-form [name='{name}']:not([type=hidden])")
            if value is True:
                control.check()
            elif control.evaluate("control => control.tagName") == "SELECT":
                control.select_option(value)
            else:
                control.fill(value)
        with self.page.expect_navigation():
            self.page.locator(".ui-submit button").first.click()

    def row(self, text):
        return self.page.locator("tbody tr", has_text=text)

    def text(self, selector="main"):
        return " ".join(" ".join(self.page.locator(selector).all_inner_texts()).split())

    def wait_for_row(self, path, text):
        def is_listed():
            self.open(path)
            return self.row(text).count()

        wait_until(is_listed, self.text, pause=0.3)

    def download(self, name):
        with self.page.expect_download() as started:
            self.page.get_by_role("link", name=name).click()
        return started.value.path().read_text("utf-8-sig")

    def mailed_path(self, words, to=ANN):
        """Return the path of the link in the mail with these words, which a node prints."""
        ports = "|".join(node.url.rpartition(":")[2] for node in self._nodes)
        mail = re.compile(rf"Mail to {to}: .*{words}.* http://localhost:(?:{ports})(/[^\s\"]*)")
        return wait_until(lambda: mail.search("".join(node.log for node in self._nodes)), words)[1]

    def check_layout(self, name):
        for size, viewport in SIZES.items():
            self.page.set_viewport_size(viewport)
            assert self.page.evaluate(HIDDEN_BUTTONS) == []
            if folder := os.environ.get("SHOP_PICTURES"):
                self.page.screenshot(path=Path(folder) / f"{name}-{size}.png", full_page=True)


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop") / "dist"
    call_soma("build", MAIN, "-o", folder, "--package", "shop").check()
    share_bytecode(folder)
    return folder


@contextmanager
def served_shop(package, folder, database_url):
    with ExitStack() as stack:
        provider = stack.enter_context(Provider())
        threading.Thread(target=provider.serve_forever, args=(0.05,)).start()
        stack.callback(provider.shutdown)
        stack.callback(provider.may_confirm.set)
        environment = os.environ | {
            "SESSION_SECRET": "s" * 32,
            "PAY_WEBHOOK_SECRET": WEBHOOK_SECRET,
            "PAY_KEY": "only-for-this-test",
            "PAY_URL": f"http://127.0.0.1:{provider.server_port}",
        }
        storage = ["--database", database_url] if database_url else ["--data", str(folder / "data")]
        command = [sys.executable, "-u", "-m", "shop", "-p", "0", "--quiet", *storage]
        nodes = []
        names = ["a", "b"] if database_url else ["a"]
        for name in names:
            node = Node(command, name, folder / f"{name}.log", cwd=package, env=environment)
            nodes.append(stack.enter_context(node).wait_ready())
        yield nodes, provider


def open_cart(node, voucher=None):
    product = node.get("/api/shop/gig")["products"][0]["id"]
    wishes = [{"product": product, "voucher": voucher}]
    return node.request("POST", "/api/shop/gig/carts", {"wishes": wishes})


def buy_ticket(node, name):
    cart = open_cart(node).body
    buyer = {"email": BUYER, "name": name}
    secret = {"X-Secret": cart["secret"]}
    assert node.request("POST", f"/api/my/carts/{cart['id']}/order", buyer, secret).status == 201
    pay(node, cart["id"], 2500)


def pay(node, order, amount):
    charge = {"id": f"ch_{order}_{amount}", "order": order, "amount": amount, "currency": "EUR"}
    notice = {"id": charge["id"], "type": "charge.succeeded", "data": charge}
    now = int(time.time())
    digest = hmac.digest(WEBHOOK_SECRET.encode(), f"{now}.{json.dumps(notice)}".encode(), "sha256")
    signature = {"Stripe-Signature": f"t={now},v1={digest.hex()}"}
    assert node.request("POST", "/api/webhooks/pay", notice, signature).status == 200


def open_account_link(visitor, words, email, check_path):
    link = visitor.mailed_path(words, email)
    # A link works once the job that has sent it commits.
    check = urljoin(visitor.page.url, check_path)
    data = {"email": email, "token": link.partition("token=")[2]}
    wait_until(lambda: visitor.page.request.post(check, data=data).ok, "the link works")
    visitor.open(link)
    return link


def sign_up(visitor, email):
    visitor.open("/login")
    visitor.check_layout("login")
    visitor.press("Sign up, or reset your password")
    visitor.submit(email=email)
    visitor.check_layout("link")
    link = open_account_link(visitor, "Choose your password", email, "/api/password-links/check")
    visitor.check_layout("password")
    visitor.submit(password=PASSWORD)
    visitor.open(link)
    expect(visitor.page.get_by_role("alert")).to_contain_text("The link is used up")
    expect(visitor.page.get_by_role("link", name="Get a new link")).to_be_visible()
    visitor.open("/")


def invite_a_member(ann, bob, event):
    ann.open(event.partition("/events")[0] + "/members")
    ann.press("Invite a member")
    ann.submit(email=BOB)
    ann.check_layout("members")
    assert bob.mailed_path("lasts 7 days", BOB) == "/"
    sign_up(bob, BOB)
    bob.press("Accept")
    bob.press("Summer gig")
    bob.press("Orders")
    assert "CSV" not in bob.text()
    search_orders(bob, "#A-000002")
    bob.check_layout("orders-of-member")


def change_address(bob):
    bob.open("/account")
    bob.check_layout("account")
    bob.press("Change address")
    address = "robert@example.com"
    bob.submit(email=address, password=PASSWORD)
    open_account_link(bob, "Confirm your new address", address, "/api/me/email-links/check")
    bob.check_layout("email")
    bob.submit()
    assert address in bob.text()


def set_up_event_in_berlin(ann, node):
    ann.press("New organisation")
    ann.submit(name="Acme")
    events = ann.path
    ann.press("New event")
    ann.check_layout("new-event")
    ann.submit(name="Summer gig", slug="gig", zone="Europe/Berlin", day="2040-07-01", time="20:00")
    event = ann.path
    assert "2040-07-01 20:00 CEST" in ann.text()
    ann.press("Edit")
    expect(ann.page.locator("[name=starts]")).to_have_value("2040-07-01T20:00")
    ann.submit(starts="2040-07-01T21:00", live=True)
    assert node.get("/api/shop/gig")["starts"] == "2040-07-01T19:00:00.000Z"
    ann.open(events)
    assert "2040-07-01 21:00 CEST" in ann.text()
    ann.check_layout("events")
    ann.open("/")
    ann.check_layout("home")

    ann.open(event)
    ann.check_layout("empty-event")
    ann.press("New quota")
    ann.submit(name="Hal", size="10")
    ann.press("Edit", row="Hal")
    ann.submit(name="Hall")
    ann.press("New product")
    ann.page.get_by_label("Hall").check()
    ann.submit(name="Standard", price="25.00")
    return event


def withdraw_a_voucher(ann, node):
    ann.press("New voucher for free tickets")
    ann.submit(code="PRESS")
    ann.press("Withdraw", row="PRESS")
    ann.submit()
    assert "Withdraw" not in ann.row("PRESS").inner_text()
    assert open_cart(node, "PRESS").body == {"error": "This voucher has been withdrawn."}


def keep_the_currency(ann, event):
    ann.open(event)
    ann.press("Edit")
    ann.submit(currency="CHF")
    assert "cannot change once tickets are ordered" in ann.text(".ui-error")
    ann.check_layout("edit-event")
    ann.press("Cancel")
    assert "Takings 50.00 EUR" in ann.text()


def search_orders(visitor, query):
    with visitor.page.expect_navigation():
        visitor.page.locator("[name$=q]:not([type=hidden])").fill(query)
        visitor.page.locator("[name$=q]:not([type=hidden])").press("Enter")
    assert visitor.row("A-0000").count() == 1


def find_an_order(ann):
    ann.press("Orders")
    search_orders(ann, "2")
    ann.press("A-000002")
    assert re.search(r"Placed \S+ \S+ CES?T", ann.text())
    return ann.path


def refund_in_every_state(ann, order, provider):
    provider.statuses.append(402)
    ann.press("Refund")
    assert "tickets are cancelled" in ann.text()
    ann.submit(amount="25.00")
    assert ann.mailed_path("25.00 EUR has failed") == order
    ann.wait_for_row(order, "Failed")
    assert "the buyer has not received it" in ann.text("[role=alert]")
    assert "Refunded 0.00 EUR" in ann.text()
    ann.check_layout("order-failed")

    provider.statuses += [500, 402]
    ann.press("Retry")
    assert ann.mailed_path("25.00 EUR may have been paid") == order
    ann.wait_for_row(order, "Unknown")
    assert "Refunded 0.00 EUR Refund unconfirmed 25.00 EUR" in ann.text()
    ann.check_layout("order-unknown")
    ann.press("Record outcome")
    ann.submit(outcome="Not paid out")

    ann.press("Retry")
    assert ann.row("Requested").count() == 1
    assert "Refunded 0.00 EUR" in ann.text()
    provider.may_confirm.set()
    ann.wait_for_row(order, "Done")
    assert "Status Refunded" in ann.text()
    assert ann.text("[role=alert]") == ""
    ann.check_layout("order-refunded")


def read_the_totals(ann, event):
    ann.press("Summer gig")
    assert ann.path == event
    assert "Valid tickets 1 Received 50.00 EUR Refunded 25.00 EUR Takings 25.00 EUR" in ann.text()
    attendees = ann.download("Attendees as CSV")
    assert "Bea" in attendees
    assert "Carl" not in attendees
    ann.check_layout("event")
    ann.press("Orders")
    assert ann.row("Carl").locator(".ui-badge").inner_text() == "Refunded"
    assert "50.00 25.00" in ann.text("tfoot")
    assert "A-000002,Carl,buyer@example.com,Refunded" in ann.download("CSV")
    ann.check_layout("orders")
    with ann.page.expect_navigation():
        ann.page.get_by_role("link", name="Refunds").click()
    assert ann.text("tbody .ui-badge") == "Done Failed Failed"
    ann.check_layout("refunds")


def follow_link(guest, words, to):
    guest.open(guest.mailed_path(words, to))
    guest.check_layout("guest-link")
    guest.submit()
    return guest.path


def see_the_refunded_order(guest):
    follow_link(guest, "Your order is refunded", BUYER)
    assert guest.text("h1") == "Order A-000002"
    assert "Refunded 25.00 EUR" in guest.text()
    assert guest.row("Not valid").count() == 1
    assert guest.text("tbody .ui-badge") == "Failed Failed Done"
    guest.check_layout("guest-refunded")
    return guest.path


def take_an_offer_and_pay(ann, event, guest, node):
    ann.open(event)
    ann.press("Edit", row="Hall")
    ann.submit(size="2")
    cart = open_cart(node).body
    waiter = {"product": cart["lines"][0]["product"], "email": WALT}
    assert node.request("POST", "/api/shop/gig/waitlist", waiter).status == 202
    node.request("DELETE", f"/api/my/carts/{cart['id']}", None, {"X-Secret": cart["secret"]})

    ann.press("Waiting list")
    assert ann.row(WALT).count() == 1
    ann.check_layout("waiting-list")

    purchase = follow_link(guest, "A seat for Summer gig", WALT)
    guest.check_layout("guest-offer")
    guest.press("Take the seat")
    guest.check_layout("guest-cart")
    guest.submit(email=WALT, name="Walt")
    order = int(purchase.rpartition("/")[2])
    pay(node, order, 1000)
    assert follow_link(guest, "Please pay", WALT) == purchase
    assert "Still to pay 15.00 EUR" in guest.text()
    guest.check_layout("guest-pending")
    guest.press("Pay")
    assert guest.text() == "Provider: /pay/1500"
    pay(node, order, 1500)
    follow_link(guest, "Your tickets", WALT)
    assert re.search(r"Standard 25.00 EUR [0-9a-f-]{36}", guest.text("tbody"))
    guest.check_layout("guest-paid")


@pytest.mark.parametrize("storage", ["one node", "two nodes with PostgreSQL"])
def test_an_organiser_sells_and_refunds(browser, package, tmp_path, request, storage):
    database_url = None if storage == "one node" else request.getfixturevalue("database_url")
    with (
        served_shop(package, tmp_path, database_url) as (nodes, provider),
        browser.new_context(viewport=SIZES["desktop"], timezone_id="America/New_York") as context,
    ):
        context.set_default_timeout(WAIT_SECONDS * 1000)
        ann = Visitor(context.new_page(), nodes)
        sign_up(ann, ANN)
        event = set_up_event_in_berlin(ann, nodes[-1])
        withdraw_a_voucher(ann, nodes[-1])
        buy_ticket(nodes[0], "Bea")
        buy_ticket(nodes[-1], "Carl")
        keep_the_currency(ann, event)
        refund_in_every_state(ann, find_an_order(ann), provider)
        read_the_totals(ann, event)
        with browser.new_context(viewport=SIZES["desktop"]) as other_context:
            other_context.set_default_timeout(WAIT_SECONDS * 1000)
            bob = Visitor(other_context.new_page(), nodes)
            invite_a_member(ann, bob, event)
            change_address(bob)

        # The guest's tab shares Ann's cookies, as when an organiser tries her own shop.
        guest = Visitor(context.new_page(), nodes)
        refunded = see_the_refunded_order(guest)
        take_an_offer_and_pay(ann, event, guest, nodes[-1])
        guest.open(refunded)
        assert guest.text("h1") == "Order A-000002"
        context.clear_cookies(name="purchase_secret")
        guest.open(refunded)
        assert "needs the link in your mail" in guest.text("[role=alert]")
