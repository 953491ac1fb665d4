"""The types of app.cell."""

from typing import TypedDict

from ._somart.core.values import Value


class Customer(TypedDict):
    """cell type Customer — app.cell"""

    hash: str
    roles: list[str]


class Profile(TypedDict):
    """cell type Profile — app.cell"""

    name: str
    roles: list[str]


class Order(TypedDict):
    """cell type Order — app.cell"""

    id: str
    item: str
    cents: int
    customer: str


class OrderView(TypedDict):
    """cell type OrderView — app.cell"""

    id: str
    item: str
    cents: int
    customer: str
    status: str


class Caller(TypedDict):
    """cell type Caller — app.cell"""

    user: str
    roles: list[str]
    claims: dict[str, Value]
