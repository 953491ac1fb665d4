"""Uses pages as a browser without a script does: by the texts of their links and buttons."""

import json
from urllib.parse import urlencode, urljoin

from bs4 import BeautifulSoup


class Shown:
    """A response that a visitor has got, after its redirects."""

    def __init__(self, visitor, address, response):
        self.visitor, self.address = visitor, address
        self.status, self.headers, self.source = response.status, response.headers, response.body
        self.document = BeautifulSoup(response.body, "html.parser")

    def texts(self, selector):
        return [" ".join(element.text.split()) for element in self.document.select(selector)]

    def column(self, position=0, table=0):
        rows = self.document.select("table")[table : table + 1]
        lines = (row for body in rows for row in body.select("tbody tr"))
        cells = (row.select("td:not(.ui-select)")[position] for row in lines)
        return [cell.text.strip() for cell in cells]

    @property
    def buttons(self):
        return self.texts("main a.ui-button, main button:not([disabled])")

    @property
    def errors(self):
        """The messages by the names of their controls, and under "" those of the whole form."""
        errors = dict(zip([""], self.texts(".ui-errors"), strict=False))
        for message in self.document.select(".ui-error"):
            errors[message.parent.select_one("[name]")["name"]] = message.text
        return errors

    def select(self, button, *keys, **fields):
        """Tick the rows with some keys, and press a button of their selection."""
        element = self.element(button)
        query = fields_of(element.find_parent("form")) | {"_selected": keys, **fields}
        return self.visitor.get(f"{element['formaction']}?{urlencode(query, doseq=True)}")

    def element(self, text, row=None):
        """Return the link or button with a text, in the table row that has the text `row`."""
        rows = self.document.select("tbody tr") if row else [self.document]
        (scope,) = [x for x in rows if row is None or row in (y.text for y in x.select("td"))]
        return next(x for x in scope.select("a, button") if x.text.strip() == text)

    def press(self, text, row=None, **typed):
        """Follow a link, or submit the form of a button after typing into its controls."""
        element = self.element(text, row)
        assert not element.has_attr("disabled"), element.parent.text
        if element.name == "a":
            return self.visitor.get(urljoin(self.address, element["href"]))
        form = element.find_parent("form")
        address, fields = urljoin(self.address, form.get("action", "")), fields_of(form) | typed
        if form.get("method") == "post":
            return self.visitor.post(address, fields)
        return self.visitor.get(f"{address}?{urlencode(fields, doseq=True)}")


def fields_of(form):
    """Return what a browser would submit for a form, as a List of values for each name."""
    fields = {}
    for control in form.select("[name]"):
        is_box = control.get("type") == "checkbox"
        if control.find_parent("template") or (is_box and not control.has_attr("checked")):
            continue
        if control.name == "select":
            value = (control.select_one("[selected]") or control.select_one("option"))["value"]
        elif control.name == "textarea":
            value = control.text.removeprefix("\n")
        else:
            value = control.get("value", "on" if is_box else "")
        fields.setdefault(control["name"], []).append(value)
    return fields


class Visitor:
    """A browser with its own cookies. `served` has the method `ask` of `Served`."""

    def __init__(self, served):
        self._served = served
        self.cookies = {}

    def _ask(self, method, address, body, headers):
        cookies = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        headers = {"Cookie": cookies, **headers} if cookies else headers
        response = self._served.ask(method, address.partition("#")[0], body, headers)
        if cookie := response.headers.get("set-cookie"):
            name, _, value = cookie.partition(";")[0].partition("=")
            self.cookies[name] = value
        return response

    def _shown(self, address, response):
        location = response.headers.get("location", "")
        return self.get(location) if location.startswith("/") else Shown(self, address, response)

    def get(self, address):
        return self._shown(address, self._ask("GET", address, "", {"Accept": "text/html"}))

    def post(self, address, fields):
        headers = {
            "Accept": "text/html",
            "Content-Type": "application/x-www-form-urlencoded",
            "Origin": "http://shop.example",
        }
        body = urlencode(fields, doseq=True)
        return self._shown(address, self._ask("POST", address, body, headers))

    def api(self, method, address, body=None):
        text = "" if body is None else json.dumps(body)
        return self._ask(method, address, text, {"Content-Type": "application/json"})
