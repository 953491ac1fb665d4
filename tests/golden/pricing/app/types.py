"""The types of app.cell."""

from typing import TypedDict


class NewTrade(TypedDict):
    """cell type NewTrade — app.cell"""

    id: str
    symbol: str
    quantity: int
    price: float


class Trade(TypedDict):
    """cell type Trade — app.cell"""

    id: str
    symbol: str
    quantity: int
    price: float
    booked_ms: int


class TradeView(TypedDict):
    """cell type TradeView — app.cell"""

    id: str
    symbol: str
    quantity: int
    price: float
    booked_ms: int
    status: str
    value: float
    profit: float


class Quote(TypedDict):
    """cell type Quote — app.cell"""

    symbol: str
    price: float


class Position(TypedDict):
    """cell type Position — app.cell"""

    symbol: str
    delta: int
    exposure: float
