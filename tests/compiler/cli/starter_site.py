"""The product starter on nodes behind a load balancer, with its mail and a browser."""

import html
import os
import shutil
import subprocess
import sys
import threading
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count

from tests.compiler.cli.smtp_server import running_smtp_server
from tests.support.browser import opened_browser
from tests.support.commands import python_module, run_soma
from tests.support.nodes import Node
from tests.support.programs import share_bytecode
from tests.support.waiting import wait_until

ANN, BOB, OLGA = (f"{name}@example.com" for name in ("ann", "bob", "olga"))
PASSWORD = "earl-grey-at-four"
ADDRESS = "E-mail address"
DESKTOP = {"width": 1200, "height": 760}
PHONE = {"width": 375, "height": 680}


class Balancer(ThreadingHTTPServer):
    """Sends each request to the next of its `nodes`, and records the `targets`."""

    def __init__(self, port):
        super().__init__(("127.0.0.1", port), _Forwarding)
        self.nodes = []
        self.targets = []
        self.turns = count()
        self.loses_next_post = False


class _Forwarding(BaseHTTPRequestHandler):
    def forward(self):
        balancer = self.server
        balancer.targets.append(self.path)
        # A page comes with two assets, which would let one node serve all pages.
        turn = 0 if self.path.startswith(("/_ui/", "/favicon")) else next(balancer.turns)
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        node = balancer.nodes[turn % len(balancer.nodes)]
        status, body, headers = node.exchange(self.command, self.path, content, self.headers)
        if self.command == "POST" and balancer.loses_next_post:
            balancer.loses_next_post = False
            status, body, headers = 204, b"", {}  # a browser stays where it is, as after Stop
        self.send_response_only(status)
        for name, value in headers.items():
            if name.lower() not in ("connection", "transfer-encoding"):
                self.send_header(name, value)
        with suppress(ConnectionError):  # the browser has gone elsewhere
            self.end_headers()
            self.wfile.write(body)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = forward


class Site:
    def __init__(self, url, balancer, smtp, browser):
        self.url, self.balancer = url, balancer
        self._smtp, self._browser = smtp, browser
        self._accounts = set()

    def visitor(self, locale="en-US"):
        """Return a tab of a new browser profile, which accepts all dialogs."""
        context = self._browser.new_context(base_url=self.url, viewport=DESKTOP, locale=locale)
        context.set_default_timeout(60_000)
        page = context.new_page()
        page.on("dialog", lambda dialog: dialog.accept())
        return page

    def close_tabs(self):
        for context in self._browser.contexts:
            context.close()

    def user(self, email):
        """Return a visitor who is logged in."""
        page, credentials = self.visitor(), {"email": email, "password": PASSWORD}
        if email in self._accounts:
            api(page, "POST", "/login", **credentials)
        else:
            token = self.new_link(page, email).partition("token=")[2]
            api(page, "POST", "/password", token=token, **credentials)
            self._accounts.add(email)
        return page

    def new_link(self, page, email):
        api(page, "POST", "/password-links", email=email)
        return self.password_link(page, email)

    def password_link(self, page, email, subject="Choose your password"):
        """Return a mailed link once it works, which is when the job that sent it has committed."""
        link = self.link(email, subject)
        data = {"email": email, "token": link.partition("token=")[2]}
        check = "/api/password-links/check"
        wait_until(lambda: page.request.post(check, data=data).ok, "the link works")
        return link

    def confirmation_link(self, page, email):
        """Return the link to a user's new address, once the job that sent it has committed."""
        link = self.link(email, "Confirm")
        wait_until(lambda: email in page.request.get("/email").text(), "the link works")
        return link

    def mail(self, to, subject):
        messages = self._smtp.messages
        return [mail for mail in messages if mail["To"] == to and subject in mail["Subject"]]

    def link(self, to, subject):
        """Take a mail from its inbox, and return its link."""
        wait_until(lambda: self.mail(to, subject), "the mail arrives")
        mail = self.mail(to, subject)[-1]
        self._smtp.messages.remove(mail)
        link = mail.get_body("plain").get_content().split()[-1]
        assert f'href="{html.escape(link)}"' in mail.get_body("html").get_content()
        return link


@contextmanager
def served_starter(folder, database_url, port=0):
    """Serve a new project from its wheel, on two nodes if there is a database."""
    installed = _installed_starter(folder)
    with ExitStack() as stack:
        smtp = stack.enter_context(running_smtp_server(folder))
        balancer = stack.enter_context(Balancer(port))
        url = f"http://localhost:{balancer.server_port}"
        settings = {"SITE_URL": f"{url}/", "OPERATORS": OLGA, "MAIL_URL": smtp.url}
        settings |= {"SSL_CERT_FILE": str(smtp.certificate), "SOMA_SESSION_SECRET": "s" * 32}
        storage = ["--database", database_url] if database_url else ["--data", "data"]
        names = ["a", "b"] if database_url else ["a"]
        for name in names:
            command = [sys.executable, "-m", "notebook", "-p", "0", "--quiet", *storage]
            log = folder / f"{name}.log"
            node = Node(command, name, log, cwd=installed, env=os.environ | settings)
            balancer.nodes.append(stack.enter_context(node).wait_ready())
        threading.Thread(target=balancer.serve_forever, args=(0.05,)).start()
        stack.callback(balancer.shutdown)
        yield Site(url, balancer, smtp, stack.enter_context(opened_browser(restores_pages=True)))


def _installed_starter(folder):
    project, installed = folder / "notebook", folder / "installed"
    run_soma("new", "notebook", "--template", "product", cwd=folder).check()
    run_soma("build", "-o", "dist", cwd=project, timeout=None).check()
    pip = [*python_module("pip"), "install", "--quiet", "--no-deps", "--no-compile"]
    subprocess.run([*pip, "--target", installed, project / "dist"], check=True)
    shutil.rmtree(project)
    share_bytecode(installed)
    return installed


def api(page, method, path, **body):
    """Call the JSON API with a tab's session."""
    response = page.request.fetch(f"/api{path}", method=method, data=body or None)
    assert response.ok, response.text()
    return response.json() if response.body() else None


def new_org(owner, *notes, name="Acme"):
    """Return the path of a new organisation. A note is a title, or a title and a text."""
    org = f"/orgs/{api(owner, 'POST', '/orgs', name=name)['id']}"
    for note in notes:
        title, body = (note, "") if isinstance(note, str) else note
        api(owner, "POST", f"{org}/notes", title=title, body=body)
    return org


def join(owner, org, guest, role="member"):
    api(owner, "POST", f"{org}/invitations", email=api(guest, "GET", "/me")["email"], role=role)
    api(guest, "POST", f"{org}/members")


def control(page, name, row=None):
    """Return the link or the button with a name, in the row that has a text."""
    scope = page.locator("tr", has_text=row) if row else page
    link, button = (scope.get_by_role(role, name=name, exact=True) for role in ("link", "button"))
    return link.or_(button).and_(page.locator(":not(.ui-up)"))


def press(page, name, row=None):
    if page.locator("nav a", has_text=name).count() and control(page, name).count() == 0:
        control(page, "Menu").click()  # on a phone
    with page.expect_navigation():
        control(page, name, row).click()


def choose_in_user_menu(page, name):
    page.locator(".ui-user").click()
    with page.expect_navigation():
        page.locator("#ui-user-menu").get_by_text(name, exact=True).click()


def field(page, label):
    return page.get_by_role("textbox", name=label, exact=True)


def fill(page, texts):
    for label, text in texts.items():
        field(page, label).fill(text)


def submit(page, button, texts):
    fill(page, texts)
    press(page, button)


def search(page, words):
    page.get_by_role("searchbox").fill(words)
    press(page, "Search")


def end_session(page):
    api(page, "POST", "/logout")
