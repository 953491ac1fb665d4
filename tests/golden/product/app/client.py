"""Calls the handlers of main.cell over HTTP."""

from __future__ import annotations

import builtins as _builtins
import datetime as _datetime
from typing import Literal, NotRequired, TypedDict

from ._somart.client import BaseAsyncClient, BaseClient, ServiceError, Value

__all__ = [
    "Account",
    "AccountsClient",
    "AsyncAccountsClient",
    "AsyncClient",
    "AsyncNotesClient",
    "AsyncOrgsClient",
    "Caller",
    "Client",
    "Colleague",
    "Draft",
    "Edit",
    "EmailChange",
    "Invitation",
    "Membership",
    "Note",
    "NotePage",
    "NotesClient",
    "Org",
    "OrgsClient",
    "PatchOfEdit",
    "PatchOfNote",
    "Profile",
    "ServiceError",
    "Team",
]

_OBJECT_TYPES = ("Date", "DateTime", "UUID", "Bytes")
_FIELD_TYPES: dict[str, dict[str, str]] = {
    "Draft": {"title": "String", "body": "String"},
    "Edit": {"title": "String", "body": "String", "seen": "PatchOfNote"},
    "Note": {"id": "Int", "org": "Int", "author": "String", "title": "String", "body": "String"},
    "NotePage": {"items": "List<Note>", "total": "Int", "has_more": "Bool"},
    "Org": {"id": "Int", "name": "String", "owner": "String?"},
    "Membership": {"org": "Int", "user": "String", "role": "Role"},
    "Invitation": {
        "org": "Int",
        "email": "String",
        "role": "Role",
        "org_name": "String",
        "sender": "String",
    },
    "Colleague": {"org": "Int", "user": "String", "role": "Role", "email": "String"},
    "Team": {
        "id": "Int",
        "name": "String",
        "owner": "String?",
        "members": "List<Colleague>",
        "invitations": "List<Invitation>",
    },
    "Account": {"email": "String", "joined": "DateTime", "password_hash": "String"},
    "Profile": {"id": "String", "email": "String", "joined": "DateTime"},
    "EmailChange": {"email": "String", "token_hash": "String"},
    "Caller": {"user": "String", "roles": "List<String>", "claims": "Map"},
    "PatchOfNote": {
        "id": "Int",
        "org": "Int",
        "author": "String",
        "title": "String",
        "body": "String",
    },
    "PatchOfEdit": {"title": "String", "body": "String", "seen": "PatchOfNote"},
}


class Draft(TypedDict):
    """cell type Draft"""

    title: str
    body: NotRequired[str]


class Edit(TypedDict):
    """cell type Edit"""

    title: str
    body: NotRequired[str]
    seen: PatchOfNote


class Note(TypedDict):
    """cell type Note"""

    id: int
    org: int
    author: str
    title: str
    body: NotRequired[str]


class NotePage(TypedDict):
    """cell type NotePage"""

    items: list[Note]
    total: int
    has_more: bool


class Org(TypedDict):
    """cell type Org"""

    id: int
    name: str
    owner: NotRequired[str | None]


class Membership(TypedDict):
    """cell type Membership"""

    org: int
    user: str
    role: Literal["admin", "member"]


class Invitation(TypedDict):
    """cell type Invitation"""

    org: int
    email: str
    role: Literal["admin", "member"]
    org_name: str
    sender: str


class Colleague(TypedDict):
    """cell type Colleague"""

    org: int
    user: str
    role: Literal["admin", "member"]
    email: str


class Team(TypedDict):
    """cell type Team"""

    id: int
    name: str
    owner: NotRequired[str | None]
    members: list[Colleague]
    invitations: list[Invitation]


class Account(TypedDict):
    """cell type Account"""

    email: str
    joined: _datetime.datetime
    password_hash: str


class Profile(TypedDict):
    """cell type Profile"""

    id: str
    email: str
    joined: _datetime.datetime


class EmailChange(TypedDict):
    """cell type EmailChange"""

    email: str
    token_hash: str


class Caller(TypedDict):
    """cell type Caller"""

    user: str
    roles: NotRequired[list[str]]
    claims: NotRequired[dict[str, Value]]


class PatchOfNote(TypedDict):
    """cell type PatchOfNote"""

    id: NotRequired[int]
    org: NotRequired[int]
    author: NotRequired[str]
    title: NotRequired[str]
    body: NotRequired[str]


class PatchOfEdit(TypedDict):
    """cell type PatchOfEdit"""

    title: NotRequired[str]
    body: NotRequired[str]
    seen: NotRequired[PatchOfNote]


class Client(BaseClient):
    """A client for cell Notes. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def list_notes(self, org: int, q: str = "", page: int = 1) -> NotePage:
        """on list_notes(org: Int, q: String [max_length(100)] =   , page: Int [ge(1), le(500)] = 1)"""
        result: NotePage = self._request(
            "GET /api/orgs/{org}/notes", {"org": org, "q": q, "page": page}, "NotePage"
        )
        return result

    def add_note(self, org: int, draft: Draft) -> Note:
        """on add_note(org: Int, draft: Draft)"""
        result: Note = self._request(
            "POST /api/orgs/{org}/notes",
            {"org": org, "draft": draft},
            "Note",
            {"draft": ("body", "draft")},
        )
        return result

    def show_note(self, id_: int) -> Note:
        """on show_note(id: Int)"""
        result: Note = self._request("GET /api/notes/{id}", {"id": id_}, "Note")
        return result

    def edit_note(self, id_: int, edit: PatchOfEdit) -> Note:
        """on edit_note(id: Int, edit: PatchOfEdit)"""
        result: Note = self._request(
            "PATCH /api/notes/{id}", {"id": id_, "edit": edit}, "Note", {"edit": ("body", "edit")}
        )
        return result

    def delete_note(self, id_: int) -> None:
        """on delete_note(id: Int)"""
        result: None = self._request("DELETE /api/notes/{id}", {"id": id_}, "")
        return result

    def export_org(self, org: int) -> Value:
        """on export_org(org: Int)"""
        result: Value = self._request("GET /api/orgs/{org}/export", {"org": org}, "")
        return result

    def delete_org(self, org: int) -> Value:
        """on delete_org(org: Int)"""
        result: Value = self._request("DELETE /api/orgs/{org}", {"org": org}, "")
        return result

    @_builtins.property
    def Notes(self) -> Client:
        """The handlers of cell Notes."""
        return self._as(Client)

    @_builtins.property
    def Orgs(self) -> OrgsClient:
        """The handlers of cell Orgs."""
        return self._as(OrgsClient)

    @_builtins.property
    def Accounts(self) -> AccountsClient:
        """The handlers of cell Accounts."""
        return self._as(AccountsClient)


class AsyncClient(BaseAsyncClient):
    """`Client` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def list_notes(self, org: int, q: str = "", page: int = 1) -> NotePage:
        """on list_notes(org: Int, q: String [max_length(100)] =   , page: Int [ge(1), le(500)] = 1)"""
        result: NotePage = await self._request_async(
            "GET /api/orgs/{org}/notes", {"org": org, "q": q, "page": page}, "NotePage"
        )
        return result

    async def add_note(self, org: int, draft: Draft) -> Note:
        """on add_note(org: Int, draft: Draft)"""
        result: Note = await self._request_async(
            "POST /api/orgs/{org}/notes",
            {"org": org, "draft": draft},
            "Note",
            {"draft": ("body", "draft")},
        )
        return result

    async def show_note(self, id_: int) -> Note:
        """on show_note(id: Int)"""
        result: Note = await self._request_async("GET /api/notes/{id}", {"id": id_}, "Note")
        return result

    async def edit_note(self, id_: int, edit: PatchOfEdit) -> Note:
        """on edit_note(id: Int, edit: PatchOfEdit)"""
        result: Note = await self._request_async(
            "PATCH /api/notes/{id}", {"id": id_, "edit": edit}, "Note", {"edit": ("body", "edit")}
        )
        return result

    async def delete_note(self, id_: int) -> None:
        """on delete_note(id: Int)"""
        result: None = await self._request_async("DELETE /api/notes/{id}", {"id": id_}, "")
        return result

    async def export_org(self, org: int) -> Value:
        """on export_org(org: Int)"""
        result: Value = await self._request_async("GET /api/orgs/{org}/export", {"org": org}, "")
        return result

    async def delete_org(self, org: int) -> Value:
        """on delete_org(org: Int)"""
        result: Value = await self._request_async("DELETE /api/orgs/{org}", {"org": org}, "")
        return result

    @_builtins.property
    def Notes(self) -> AsyncClient:
        """The handlers of cell Notes."""
        return self._as(AsyncClient)

    @_builtins.property
    def Orgs(self) -> AsyncOrgsClient:
        """The handlers of cell Orgs."""
        return self._as(AsyncOrgsClient)

    @_builtins.property
    def Accounts(self) -> AsyncAccountsClient:
        """The handlers of cell Accounts."""
        return self._as(AsyncAccountsClient)


class OrgsClient(BaseClient):
    """A client for cell Orgs. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def create_org(self, name: str) -> Org:
        """on create_org(name: String [min_length(1), max_length(80)])"""
        result: Org = self._request("POST /api/orgs", {"name": name}, "Org")
        return result

    def my_orgs(self) -> list[Org]:
        """on my_orgs()"""
        result: list[Org] = self._request("GET /api/orgs", {}, "List<Org>")
        return result

    def team(self, org: int) -> Team:
        """on team(org: Int)"""
        result: Team = self._request("GET /api/orgs/{org}", {"org": org}, "Team")
        return result

    def set_owner(self, org: int, email: str) -> None:
        """on set_owner(org: Int, email: String)"""
        result: None = self._request("PUT /api/orgs/{org}/owner", {"org": org, "email": email}, "")
        return result

    def set_role(self, org: int, email: str, role: Literal["admin", "member"]) -> None:
        """on set_role(org: Int, email: String, role: Role)"""
        result: None = self._request(
            "PUT /api/orgs/{org}/members/{email}", {"org": org, "email": email, "role": role}, ""
        )
        return result

    def remove_member(self, org: int, email: str) -> None:
        """on remove_member(org: Int, email: String)"""
        result: None = self._request(
            "DELETE /api/orgs/{org}/members/{email}", {"org": org, "email": email}, ""
        )
        return result

    def invite(self, org: int, email: str, role: Literal["admin", "member"] = "member") -> Value:
        """on invite(org: Int, email: String [email, max_length(254)], role: Role = Member)"""
        result: Value = self._request(
            "POST /api/orgs/{org}/invitations", {"org": org, "email": email, "role": role}, ""
        )
        return result

    def my_invitations(self) -> list[Invitation]:
        """on my_invitations()"""
        result: list[Invitation] = self._request("GET /api/invitations", {}, "List<Invitation>")
        return result

    def accept(self, org: int) -> None:
        """on accept(org: Int)"""
        result: None = self._request("POST /api/orgs/{org}/members", {"org": org}, "")
        return result

    def end_invitation(self, org: int, email: str) -> None:
        """on end_invitation(org: Int, email: String)"""
        result: None = self._request(
            "DELETE /api/orgs/{org}/invitations/{email}", {"org": org, "email": email}, ""
        )
        return result


class AsyncOrgsClient(BaseAsyncClient):
    """`OrgsClient` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def create_org(self, name: str) -> Org:
        """on create_org(name: String [min_length(1), max_length(80)])"""
        result: Org = await self._request_async("POST /api/orgs", {"name": name}, "Org")
        return result

    async def my_orgs(self) -> list[Org]:
        """on my_orgs()"""
        result: list[Org] = await self._request_async("GET /api/orgs", {}, "List<Org>")
        return result

    async def team(self, org: int) -> Team:
        """on team(org: Int)"""
        result: Team = await self._request_async("GET /api/orgs/{org}", {"org": org}, "Team")
        return result

    async def set_owner(self, org: int, email: str) -> None:
        """on set_owner(org: Int, email: String)"""
        result: None = await self._request_async(
            "PUT /api/orgs/{org}/owner", {"org": org, "email": email}, ""
        )
        return result

    async def set_role(self, org: int, email: str, role: Literal["admin", "member"]) -> None:
        """on set_role(org: Int, email: String, role: Role)"""
        result: None = await self._request_async(
            "PUT /api/orgs/{org}/members/{email}", {"org": org, "email": email, "role": role}, ""
        )
        return result

    async def remove_member(self, org: int, email: str) -> None:
        """on remove_member(org: Int, email: String)"""
        result: None = await self._request_async(
            "DELETE /api/orgs/{org}/members/{email}", {"org": org, "email": email}, ""
        )
        return result

    async def invite(
        self, org: int, email: str, role: Literal["admin", "member"] = "member"
    ) -> Value:
        """on invite(org: Int, email: String [email, max_length(254)], role: Role = Member)"""
        result: Value = await self._request_async(
            "POST /api/orgs/{org}/invitations", {"org": org, "email": email, "role": role}, ""
        )
        return result

    async def my_invitations(self) -> list[Invitation]:
        """on my_invitations()"""
        result: list[Invitation] = await self._request_async(
            "GET /api/invitations", {}, "List<Invitation>"
        )
        return result

    async def accept(self, org: int) -> None:
        """on accept(org: Int)"""
        result: None = await self._request_async("POST /api/orgs/{org}/members", {"org": org}, "")
        return result

    async def end_invitation(self, org: int, email: str) -> None:
        """on end_invitation(org: Int, email: String)"""
        result: None = await self._request_async(
            "DELETE /api/orgs/{org}/invitations/{email}", {"org": org, "email": email}, ""
        )
        return result


class AccountsClient(BaseClient):
    """A client for cell Accounts. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    def request_link(self, email: str) -> Value:
        """on request_link(email: String [email, max_length(254)])"""
        result: Value = self._request("POST /api/password-links", {"email": email}, "")
        return result

    def set_password(self, email: str, token: str, password: str) -> Profile:
        """on set_password(email: String [email, max_length(254)], token: String, password: String [min_length(8), max_length(200)])"""
        result: Profile = self._request(
            "POST /api/password", {"email": email, "token": token, "password": password}, "Profile"
        )
        return result

    def login(self, email: str, password: str) -> Profile:
        """on login(email: String [email, max_length(254)], password: String [max_length(200)])"""
        result: Profile = self._request(
            "POST /api/login", {"email": email, "password": password}, "Profile"
        )
        return result

    def logout(self) -> None:
        """on logout()"""
        result: None = self._request("POST /api/logout", {}, "")
        return result

    def me(self) -> Profile:
        """on me()"""
        result: Profile = self._request("GET /api/me", {}, "Profile")
        return result

    def change_password(self, current_password: str, password: str) -> Profile:
        """on change_password(current_password: String [max_length(200)], password: String [min_length(8), max_length(200)])"""
        result: Profile = self._request(
            "PUT /api/me/password",
            {"current_password": current_password, "password": password},
            "Profile",
        )
        return result

    def request_email_change(self, email: str, password: str) -> Value:
        """on request_email_change(email: String [email, max_length(254)], password: String [max_length(200)])"""
        result: Value = self._request(
            "POST /api/me/email-links", {"email": email, "password": password}, ""
        )
        return result

    def change_email(self, email: str, token: str) -> Profile:
        """on change_email(email: String [email, max_length(254)], token: String)"""
        result: Profile = self._request(
            "PUT /api/me/email", {"email": email, "token": token}, "Profile"
        )
        return result

    def delete_account(self, password: str) -> None:
        """on delete_account(password: String [max_length(200)])"""
        result: None = self._request("POST /api/me/deletion", {"password": password}, "")
        return result


class AsyncAccountsClient(BaseAsyncClient):
    """`AccountsClient` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES

    async def request_link(self, email: str) -> Value:
        """on request_link(email: String [email, max_length(254)])"""
        result: Value = await self._request_async("POST /api/password-links", {"email": email}, "")
        return result

    async def set_password(self, email: str, token: str, password: str) -> Profile:
        """on set_password(email: String [email, max_length(254)], token: String, password: String [min_length(8), max_length(200)])"""
        result: Profile = await self._request_async(
            "POST /api/password", {"email": email, "token": token, "password": password}, "Profile"
        )
        return result

    async def login(self, email: str, password: str) -> Profile:
        """on login(email: String [email, max_length(254)], password: String [max_length(200)])"""
        result: Profile = await self._request_async(
            "POST /api/login", {"email": email, "password": password}, "Profile"
        )
        return result

    async def logout(self) -> None:
        """on logout()"""
        result: None = await self._request_async("POST /api/logout", {}, "")
        return result

    async def me(self) -> Profile:
        """on me()"""
        result: Profile = await self._request_async("GET /api/me", {}, "Profile")
        return result

    async def change_password(self, current_password: str, password: str) -> Profile:
        """on change_password(current_password: String [max_length(200)], password: String [min_length(8), max_length(200)])"""
        result: Profile = await self._request_async(
            "PUT /api/me/password",
            {"current_password": current_password, "password": password},
            "Profile",
        )
        return result

    async def request_email_change(self, email: str, password: str) -> Value:
        """on request_email_change(email: String [email, max_length(254)], password: String [max_length(200)])"""
        result: Value = await self._request_async(
            "POST /api/me/email-links", {"email": email, "password": password}, ""
        )
        return result

    async def change_email(self, email: str, token: str) -> Profile:
        """on change_email(email: String [email, max_length(254)], token: String)"""
        result: Profile = await self._request_async(
            "PUT /api/me/email", {"email": email, "token": token}, "Profile"
        )
        return result

    async def delete_account(self, password: str) -> None:
        """on delete_account(password: String [max_length(200)])"""
        result: None = await self._request_async(
            "POST /api/me/deletion", {"password": password}, ""
        )
        return result


NotesClient = Client
AsyncNotesClient = AsyncClient
