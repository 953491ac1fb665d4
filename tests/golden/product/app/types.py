"""The types of main.cell."""

from __future__ import annotations

import sys
from typing import NotRequired, TypeAlias, TypedDict

from ._somart.core.values import Value, Variant

Role: TypeAlias = Variant


class Draft(TypedDict):
    """cell type Draft — main.cell"""

    title: str
    body: str


class Edit(TypedDict):
    """cell type Edit — main.cell"""

    title: str
    body: str
    seen: PatchOfNote


class Note(TypedDict):
    """cell type Note — main.cell"""

    id: int
    org: int
    author: str
    title: str
    body: str


class NotePage(TypedDict):
    """cell type NotePage — main.cell"""

    items: list[Note]
    total: int
    has_more: bool


class Org(TypedDict):
    """cell type Org — orgs.cell"""

    id: int
    name: str
    owner: NotRequired[str | None]


class Membership(TypedDict):
    """cell type Membership — orgs.cell"""

    org: int
    user: str
    role: Role


class Invitation(TypedDict):
    """cell type Invitation — orgs.cell"""

    org: int
    email: str
    role: Role
    org_name: str
    sender: str


class Colleague(TypedDict):
    """cell type Colleague — orgs.cell"""

    org: int
    user: str
    role: Role
    email: str


class Team(TypedDict):
    """cell type Team — orgs.cell"""

    id: int
    name: str
    owner: NotRequired[str | None]
    members: list[Colleague]
    invitations: list[Invitation]


class Account(TypedDict):
    """cell type Account — accounts.cell"""

    email: str
    joined: str
    password_hash: str


class Profile(TypedDict):
    """cell type Profile — accounts.cell"""

    id: str
    email: str
    joined: str


class EmailChange(TypedDict):
    """cell type EmailChange — accounts.cell"""

    email: str
    token_hash: str


class Caller(TypedDict):
    """cell type Caller — accounts.cell"""

    user: str
    roles: list[str]
    claims: dict[str, Value]


class PatchOfNote(TypedDict):
    """cell type PatchOfNote — main.cell"""

    id: NotRequired[int]
    org: NotRequired[int]
    author: NotRequired[str]
    title: NotRequired[str]
    body: NotRequired[str]


class PatchOfEdit(TypedDict):
    """cell type PatchOfEdit — main.cell"""

    title: NotRequired[str]
    body: NotRequired[str]
    seen: NotRequired[PatchOfNote]


# Each type can also be imported from a module of its own name.
for _name in (
    "draft",
    "edit",
    "note",
    "note_page",
    "role",
    "org",
    "membership",
    "invitation",
    "colleague",
    "team",
    "account",
    "profile",
    "email_change",
    "caller",
    "patch_of_note",
    "patch_of_edit",
):
    sys.modules[f"{__package__}.{_name}"] = sys.modules[__name__]
