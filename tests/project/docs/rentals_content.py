"""Fills the rentals example through its API, with realistic and with very long content."""

from base64 import b64encode
from collections.abc import Callable
from datetime import date
from itertools import product
from typing import Any

from tests.support.pictures import png

Api = Callable[..., Any]
"""Takes a method, a path below `/api` and a body, and returns the JSON of the response."""

LONG_NAME = "Wohnungsbaugenossenschaft Friedrichshain-Kreuzberg und Umgebung, Haus am Landwehrkanal"
LONG_LINK = "https://photos.example.com/albums/" + "0f8fad5bd9cb469fa16570867728950e" * 3
BUILDINGS = (
    ("Lindenhof", "Lindenstraße 4", "10969", "Berlin", "DE"),
    ("Am Park", "Parkallee 17", "20144", "Hamburg", "DE"),
    ("Les Tilleuls", "12 rue des Tilleuls", "67000", "Strasbourg", "FR"),
)
FLATS = ("1a", "1b", "2a", "2b", "3a", "3b", "4a", "4b", "5a")
TENANTS = [
    f"{first} {last}"
    for last, first in product(
        ("Meier", "Yılmaz", "Petit", "Nowak", "Okafor"), ("Anna", "Jonas", "Léa", "Emre", "Marta")
    )
]
REPAIRS = ("The heating stays cold", "The tap in the kitchen drips", "The door sticks")
MONTHS = 6


def fill(api: Api, org: int, is_long: bool) -> dict[str, int]:
    """Add half a year of business. Return a person for each role that logs in to the portal."""
    units = _units(api, org, is_long)
    names = [LONG_NAME, *TENANTS] if is_long else TENANTS
    payments, people = [], []
    for number, (unit, name) in enumerate(zip(units, names, strict=False)):
        mailbox = name.encode("ascii", "ignore").decode().lower().replace(",", "").replace(" ", ".")
        draft = {
            "name": name,
            "email": f"{mailbox[:60]}@example.com",
            "phone": f"030 55501{number}",
        }
        person = api("POST", f"/orgs/{org}/people", draft)["id"]
        people.append(person)
        for age, invoice in _lease(api, org, unit, person, number):
            if (number + age) % 9 and (age or number % 3):
                payments.append((name, invoice))
    _statement(api, org, payments, is_long)
    return {"tenant": people[0], "contractor": _repairs(api, org, units, is_long)}


def _units(api: Api, org: int, is_long: bool) -> list[int]:
    buildings = [(LONG_NAME, LONG_LINK[:120], "10997", LONG_NAME, "DE")] if is_long else []
    units = []
    for values in (*buildings, *BUILDINGS):
        draft = dict(zip(("name", "street", "postcode", "city", "country"), values, strict=True))
        building = api("POST", f"/orgs/{org}/buildings", draft)["id"]
        for at, name in enumerate([LONG_LINK[:120]] if values in buildings else FLATS):
            unit = {"name": name, "floor": at // 2, "rooms": 2 + at % 3, "area": f"{48 + 7 * at}.5"}
            units.append(api("POST", f"/orgs/{org}/buildings/{building}/units", unit)["id"])
    return units


def _month(age: int) -> date:
    today = date.today()
    year, month = divmod(today.year * 12 + today.month - 1 - age, 12)
    return date(year, month + 1, 1)


def _lease(api: Api, org: int, unit: int, person: int, number: int) -> list[tuple[int, Any]]:
    """Add a lease, and return its invoices, each with its age in months."""
    months, rent = MONTHS - number % 4, 640 + 35 * (number * 7 % 19)
    terms = {"unit": unit, "person": person, "starts": str(_month(months - 1))}
    amounts = {"rent": str(rent), "charges": "165", "deposit": str(rent)}
    lease = api("POST", f"/orgs/{org}/leases", terms | amounts)["id"]
    api("POST", f"/leases/{lease}/movements", {"amount": str(rent), "reason": "Bank transfer"})
    api("PUT", f"/leases/{lease}/rent", {"rent": str(rent + 20), "charges": "180"})
    return [
        (age, api("POST", f"/leases/{lease}/invoices", {"day": str(_month(age))}))
        for age in reversed(range(months))
    ]


def _file(name: str, content_type: str, content: bytes) -> dict[str, str]:
    return {"name": name, "content_type": content_type, "content": b64encode(content).decode()}


def _statement(api: Api, org: int, payments: list[tuple[str, Any]], is_long: bool) -> None:
    lines = ["Buchungstag;Name;IBAN;Verwendungszweck;Betrag"]
    for name, invoice in payments:
        day, amount = date.fromisoformat(invoice["month"]), str(invoice["total"]).replace(".", ",")
        lines.append(f"{day:%d.%m.%Y};{name};;Miete {invoice['number']};{amount}")
    purpose = LONG_LINK if is_long else "Danke"
    lines.append(f"{date.today():%d.%m.%Y};Unbekannt;DE89370400440532013000;{purpose};600,00")
    file = _file("bank.csv", "text/csv", "\n".join(lines).encode())
    api("POST", f"/orgs/{org}/statements", {"file": file})


def _repairs(api: Api, org: int, units: list[int], is_long: bool) -> int:
    """Add repairs with photos, and return their contractor."""
    draft = {"name": "Sanitär Brandt", "is_contractor": True}
    contractor = api("POST", f"/orgs/{org}/people", draft)["id"]
    for at, title in enumerate([*REPAIRS, LONG_LINK[:120]] if is_long else REPAIRS):
        text = f"It began on Monday.\n{LONG_LINK}\n" * 20 if is_long else "It began on Monday."
        photos = [
            _file(f"photo-{x}.png", "image/png", png(90 + 50 * x, 150, 210)) for x in range(at)
        ]
        draft = {"title": title, "description": text, "is_urgent": at == 0, "photos": photos}
        repair = api("POST", f"/units/{units[at]}/repairs", draft)["id"]
        if at == 1:
            api("PUT", f"/repairs/{repair}/contractor", {"contractor": contractor})
    return contractor
