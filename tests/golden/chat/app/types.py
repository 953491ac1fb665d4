"""The types of app.cell."""

from typing import TypedDict


class Draft(TypedDict):
    """cell type Draft — app.cell"""

    room: str
    user: str
    text: str


class Message(TypedDict):
    """cell type Message — app.cell"""

    id: str
    room: str
    user: str
    text: str
    sent_ms: int


class MessageView(TypedDict):
    """cell type MessageView — app.cell"""

    id: str
    room: str
    user: str
    text: str
    sent_ms: int
    status: str


class Room(TypedDict):
    """cell type Room — app.cell"""

    name: str
    last: str
