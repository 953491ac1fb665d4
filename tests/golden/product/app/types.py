"""The types of main.cell."""

from __future__ import annotations

import sys
from typing import NotRequired, TypeAlias, TypedDict

from ._somart.core.values import Variant

Role: TypeAlias = Variant


class Draft(TypedDict):
    """cell type Draft — main.cell:9"""

    title: str
    body: str


class Note(TypedDict):
    """cell type Note — main.cell:14"""

    id: int
    org: int
    author: str
    title: str
    body: str


class NotePage(TypedDict):
    """cell type NotePage — main.cell:15"""

    items: list[Note]
    total: int
    has_more: bool


class Org(TypedDict):
    """cell type Org — orgs.cell:9"""

    id: int
    name: str
    owner: str


class Membership(TypedDict):
    """cell type Membership — orgs.cell:10"""

    org: int
    email: str
    role: Role


class Invitation(TypedDict):
    """cell type Invitation — orgs.cell:11"""

    org: int
    email: str
    role: Role
    org_name: str


class Team(TypedDict):
    """cell type Team — orgs.cell:12"""

    id: int
    name: str
    owner: str
    members: list[Membership]
    invitations: list[Invitation]


class Profile(TypedDict):
    """cell type Profile — accounts.cell:11"""

    email: str
    joined: str


class Account(TypedDict):
    """cell type Account — accounts.cell:12"""

    email: str
    joined: str
    password_hash: str


class PatchOfDraft(TypedDict):
    """cell type PatchOfDraft — main.cell:58"""

    title: NotRequired[str]
    body: NotRequired[str]


# Each type can also be imported from a module of its own name.
for _name in (
    "draft",
    "note",
    "note_page",
    "role",
    "org",
    "membership",
    "invitation",
    "team",
    "profile",
    "account",
    "patch_of_draft",
):
    sys.modules[f"{__package__}.{_name}"] = sys.modules[__name__]
