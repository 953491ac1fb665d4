"""Calls the handlers of main.cell over HTTP."""

import builtins as _builtins
import datetime as _datetime
from typing import Literal, NotRequired, TypedDict

from ._somart.client import BaseAsyncClient, BaseClient, ServiceError, Value

__all__ = [
    "Account",
    "AccountPagesClient",
    "AccountsClient",
    "AsyncAccountPagesClient",
    "AsyncAccountsClient",
    "AsyncClient",
    "AsyncEntryPagesClient",
    "AsyncNotePagesClient",
    "AsyncNotesClient",
    "AsyncOrgPagesClient",
    "AsyncOrgsClient",
    "Caller",
    "ChangeEmailInput",
    "ChangePasswordInput",
    "Client",
    "Colleague",
    "CreateOrgInput",
    "DeleteAccountInput",
    "Draft",
    "Edit",
    "EmailChange",
    "EntryPagesClient",
    "FormChoice",
    "FormField",
    "FormFieldsOfChangeEmailInput",
    "FormFieldsOfChangePasswordInput",
    "FormFieldsOfCreateOrgInput",
    "FormFieldsOfDeleteAccountInput",
    "FormFieldsOfDraft",
    "FormFieldsOfHomeQuery",
    "FormFieldsOfInviteInput",
    "FormFieldsOfLoginInput",
    "FormFieldsOfMemberListQuery",
    "FormFieldsOfNoteListQuery",
    "FormFieldsOfRequestEmailChangeInput",
    "FormFieldsOfRequestLinkInput",
    "FormFieldsOfSetPasswordInput",
    "FormFieldsOfSetRoleInput",
    "FormFile",
    "FormOfChangeEmailInput",
    "FormOfChangePasswordInput",
    "FormOfCreateOrgInput",
    "FormOfDeleteAccountInput",
    "FormOfDraft",
    "FormOfHomeQuery",
    "FormOfInviteInput",
    "FormOfLoginInput",
    "FormOfMemberListQuery",
    "FormOfNoteListQuery",
    "FormOfRequestEmailChangeInput",
    "FormOfRequestLinkInput",
    "FormOfSetPasswordInput",
    "FormOfSetRoleInput",
    "Frame",
    "HomeQuery",
    "Invitation",
    "InviteInput",
    "LoginInput",
    "MemberListQuery",
    "Membership",
    "Note",
    "NoteListQuery",
    "NotePage",
    "NotePagesClient",
    "NotesClient",
    "Org",
    "OrgPagesClient",
    "OrgsClient",
    "PageView",
    "PatchOfEdit",
    "PatchOfNote",
    "Profile",
    "RequestEmailChangeInput",
    "RequestLinkInput",
    "ServiceError",
    "SetPasswordInput",
    "SetRoleInput",
    "TableColumn",
    "TableRow",
    "Team",
]

_OBJECT_TYPES = ("Date", "DateTime", "UUID", "Decimal", "Bytes")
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
    "Frame": {
        "name": "String",
        "menu": "List<Any>",
        "words": "Map<String, String>",
        "language": "String",
        "zone": "String",
        "stylesheet": "String?",
    },
    "PageView": {
        "name": "String",
        "menu": "List<Any>",
        "words": "Map<String, String>",
        "language": "String",
        "zone": "String",
        "stylesheet": "String?",
        "method": "String",
        "path": "String",
        "query": "Map",
        "back": "String",
        "done": "String",
        "moved": "String",
    },
    "TableColumn": {"label": "String", "sort": "String?"},
    "TableRow": {"id": "String", "cells": "List<Any>", "buttons": "List<Any>"},
    "Caller": {"user": "String", "roles": "List<String>", "claims": "Map"},
    "NoteListQuery": {"q": "String", "page": "Int", "sort": "String", "dir": "String"},
    "LoginInput": {"email": "String", "password": "String"},
    "RequestLinkInput": {"email": "String"},
    "SetPasswordInput": {"email": "String", "token": "String", "password": "String"},
    "HomeQuery": {"page": "Int", "t2_page": "Int"},
    "CreateOrgInput": {"name": "String"},
    "RequestEmailChangeInput": {"email": "String", "password": "String"},
    "ChangePasswordInput": {"current_password": "String", "password": "String"},
    "DeleteAccountInput": {"password": "String"},
    "ChangeEmailInput": {"email": "String", "token": "String"},
    "MemberListQuery": {"page": "Int", "t2_page": "Int"},
    "InviteInput": {"email": "String", "role": "Role"},
    "SetRoleInput": {"role": "Role"},
    "PatchOfNote": {
        "id": "Int",
        "org": "Int",
        "author": "String",
        "title": "String",
        "body": "String",
    },
    "PatchOfEdit": {"title": "String", "body": "String", "seen": "PatchOfNote"},
    "FormFile": {"name": "String", "control": "String", "removed": "Bool"},
    "FormChoice": {"value": "String", "label": "String"},
    "FormField": {
        "name": "String",
        "text": "String",
        "texts": "List<String>",
        "checked": "Bool",
        "error": "String?",
        "code": "String?",
        "limit": "Int?",
        "minimum": "String?",
        "maximum": "String?",
        "step": "String?",
        "files": "List<FormFile>",
        "label": "String",
        "kind": "String",
        "required": "Bool",
        "optional": "Bool",
        "multiple": "Bool",
        "choices": "List<FormChoice>",
        "parts": "List<Any>",
    },
    "FormFieldsOfDraft": {"title": "FormField", "body": "FormField"},
    "FormOfDraft": {
        "value": "Draft?",
        "fields": "FormFieldsOfDraft",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfNoteListQuery": {
        "q": "FormField",
        "page": "FormField",
        "sort": "FormField",
        "dir": "FormField",
    },
    "FormOfNoteListQuery": {
        "value": "NoteListQuery?",
        "fields": "FormFieldsOfNoteListQuery",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfSetPasswordInput": {
        "email": "FormField",
        "token": "FormField",
        "password": "FormField",
    },
    "FormOfSetPasswordInput": {
        "value": "SetPasswordInput?",
        "fields": "FormFieldsOfSetPasswordInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfRequestLinkInput": {"email": "FormField"},
    "FormOfRequestLinkInput": {
        "value": "RequestLinkInput?",
        "fields": "FormFieldsOfRequestLinkInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfLoginInput": {"email": "FormField", "password": "FormField"},
    "FormOfLoginInput": {
        "value": "LoginInput?",
        "fields": "FormFieldsOfLoginInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfChangeEmailInput": {"email": "FormField", "token": "FormField"},
    "FormOfChangeEmailInput": {
        "value": "ChangeEmailInput?",
        "fields": "FormFieldsOfChangeEmailInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfDeleteAccountInput": {"password": "FormField"},
    "FormOfDeleteAccountInput": {
        "value": "DeleteAccountInput?",
        "fields": "FormFieldsOfDeleteAccountInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfChangePasswordInput": {"current_password": "FormField", "password": "FormField"},
    "FormOfChangePasswordInput": {
        "value": "ChangePasswordInput?",
        "fields": "FormFieldsOfChangePasswordInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfRequestEmailChangeInput": {"email": "FormField", "password": "FormField"},
    "FormOfRequestEmailChangeInput": {
        "value": "RequestEmailChangeInput?",
        "fields": "FormFieldsOfRequestEmailChangeInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfCreateOrgInput": {"name": "FormField"},
    "FormOfCreateOrgInput": {
        "value": "CreateOrgInput?",
        "fields": "FormFieldsOfCreateOrgInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfHomeQuery": {"page": "FormField", "t2_page": "FormField"},
    "FormOfHomeQuery": {
        "value": "HomeQuery?",
        "fields": "FormFieldsOfHomeQuery",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfSetRoleInput": {"role": "FormField"},
    "FormOfSetRoleInput": {
        "value": "SetRoleInput?",
        "fields": "FormFieldsOfSetRoleInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfInviteInput": {"email": "FormField", "role": "FormField"},
    "FormOfInviteInput": {
        "value": "InviteInput?",
        "fields": "FormFieldsOfInviteInput",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
    "FormFieldsOfMemberListQuery": {"page": "FormField", "t2_page": "FormField"},
    "FormOfMemberListQuery": {
        "value": "MemberListQuery?",
        "fields": "FormFieldsOfMemberListQuery",
        "errors": "List<String>",
        "code": "String?",
        "raw_submission": "Map?",
        "hidden": "List<Any>",
    },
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


class Frame(TypedDict):
    """cell type Frame"""

    name: NotRequired[str]
    menu: NotRequired[list[Value]]
    words: NotRequired[dict[str, str]]
    language: NotRequired[str]
    zone: NotRequired[str]
    stylesheet: NotRequired[str | None]


class PageView(TypedDict):
    """cell type PageView"""

    name: NotRequired[str]
    menu: NotRequired[list[Value]]
    words: NotRequired[dict[str, str]]
    language: NotRequired[str]
    zone: NotRequired[str]
    stylesheet: NotRequired[str | None]
    method: str
    path: str
    query: dict[str, Value]
    back: str
    done: str
    moved: str


class TableColumn(TypedDict):
    """cell type TableColumn"""

    label: str
    sort: NotRequired[str | None]


class TableRow(TypedDict):
    """cell type TableRow"""

    id: str
    cells: list[Value]
    buttons: NotRequired[list[Value]]


class Caller(TypedDict):
    """cell type Caller"""

    user: str
    roles: NotRequired[list[str]]
    claims: NotRequired[dict[str, Value]]


class NoteListQuery(TypedDict):
    """cell type NoteListQuery"""

    q: NotRequired[str]
    page: NotRequired[int]
    sort: NotRequired[str]
    dir: NotRequired[str]


class LoginInput(TypedDict):
    """cell type LoginInput"""

    email: str
    password: str


class RequestLinkInput(TypedDict):
    """cell type RequestLinkInput"""

    email: str


class SetPasswordInput(TypedDict):
    """cell type SetPasswordInput"""

    email: str
    token: str
    password: str


class HomeQuery(TypedDict):
    """cell type HomeQuery"""

    page: NotRequired[int]
    t2_page: NotRequired[int]


class CreateOrgInput(TypedDict):
    """cell type CreateOrgInput"""

    name: str


class RequestEmailChangeInput(TypedDict):
    """cell type RequestEmailChangeInput"""

    email: str
    password: str


class ChangePasswordInput(TypedDict):
    """cell type ChangePasswordInput"""

    current_password: str
    password: str


class DeleteAccountInput(TypedDict):
    """cell type DeleteAccountInput"""

    password: str


class ChangeEmailInput(TypedDict):
    """cell type ChangeEmailInput"""

    email: str
    token: str


class MemberListQuery(TypedDict):
    """cell type MemberListQuery"""

    page: NotRequired[int]
    t2_page: NotRequired[int]


class InviteInput(TypedDict):
    """cell type InviteInput"""

    email: str
    role: NotRequired[Literal["admin", "member"]]


class SetRoleInput(TypedDict):
    """cell type SetRoleInput"""

    role: Literal["admin", "member"]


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


class FormFile(TypedDict):
    """cell type FormFile"""

    name: str
    control: str
    removed: bool


class FormChoice(TypedDict):
    """cell type FormChoice"""

    value: str
    label: str


class FormField(TypedDict):
    """cell type FormField"""

    name: str
    text: str
    texts: list[str]
    checked: bool
    error: NotRequired[str | None]
    code: NotRequired[str | None]
    limit: NotRequired[int | None]
    minimum: NotRequired[str | None]
    maximum: NotRequired[str | None]
    step: NotRequired[str | None]
    files: NotRequired[list[FormFile]]
    label: NotRequired[str]
    kind: NotRequired[str]
    required: NotRequired[bool]
    optional: NotRequired[bool]
    multiple: NotRequired[bool]
    choices: NotRequired[list[FormChoice]]
    parts: NotRequired[list[Value]]


class FormFieldsOfDraft(TypedDict):
    """cell type FormFieldsOfDraft"""

    title: FormField
    body: FormField


class FormOfDraft(TypedDict):
    """cell type FormOfDraft"""

    value: NotRequired[Draft | None]
    fields: FormFieldsOfDraft
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfNoteListQuery(TypedDict):
    """cell type FormFieldsOfNoteListQuery"""

    q: FormField
    page: FormField
    sort: FormField
    dir: FormField


class FormOfNoteListQuery(TypedDict):
    """cell type FormOfNoteListQuery"""

    value: NotRequired[NoteListQuery | None]
    fields: FormFieldsOfNoteListQuery
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfSetPasswordInput(TypedDict):
    """cell type FormFieldsOfSetPasswordInput"""

    email: FormField
    token: FormField
    password: FormField


class FormOfSetPasswordInput(TypedDict):
    """cell type FormOfSetPasswordInput"""

    value: NotRequired[SetPasswordInput | None]
    fields: FormFieldsOfSetPasswordInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfRequestLinkInput(TypedDict):
    """cell type FormFieldsOfRequestLinkInput"""

    email: FormField


class FormOfRequestLinkInput(TypedDict):
    """cell type FormOfRequestLinkInput"""

    value: NotRequired[RequestLinkInput | None]
    fields: FormFieldsOfRequestLinkInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfLoginInput(TypedDict):
    """cell type FormFieldsOfLoginInput"""

    email: FormField
    password: FormField


class FormOfLoginInput(TypedDict):
    """cell type FormOfLoginInput"""

    value: NotRequired[LoginInput | None]
    fields: FormFieldsOfLoginInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfChangeEmailInput(TypedDict):
    """cell type FormFieldsOfChangeEmailInput"""

    email: FormField
    token: FormField


class FormOfChangeEmailInput(TypedDict):
    """cell type FormOfChangeEmailInput"""

    value: NotRequired[ChangeEmailInput | None]
    fields: FormFieldsOfChangeEmailInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfDeleteAccountInput(TypedDict):
    """cell type FormFieldsOfDeleteAccountInput"""

    password: FormField


class FormOfDeleteAccountInput(TypedDict):
    """cell type FormOfDeleteAccountInput"""

    value: NotRequired[DeleteAccountInput | None]
    fields: FormFieldsOfDeleteAccountInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfChangePasswordInput(TypedDict):
    """cell type FormFieldsOfChangePasswordInput"""

    current_password: FormField
    password: FormField


class FormOfChangePasswordInput(TypedDict):
    """cell type FormOfChangePasswordInput"""

    value: NotRequired[ChangePasswordInput | None]
    fields: FormFieldsOfChangePasswordInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfRequestEmailChangeInput(TypedDict):
    """cell type FormFieldsOfRequestEmailChangeInput"""

    email: FormField
    password: FormField


class FormOfRequestEmailChangeInput(TypedDict):
    """cell type FormOfRequestEmailChangeInput"""

    value: NotRequired[RequestEmailChangeInput | None]
    fields: FormFieldsOfRequestEmailChangeInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfCreateOrgInput(TypedDict):
    """cell type FormFieldsOfCreateOrgInput"""

    name: FormField


class FormOfCreateOrgInput(TypedDict):
    """cell type FormOfCreateOrgInput"""

    value: NotRequired[CreateOrgInput | None]
    fields: FormFieldsOfCreateOrgInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfHomeQuery(TypedDict):
    """cell type FormFieldsOfHomeQuery"""

    page: FormField
    t2_page: FormField


class FormOfHomeQuery(TypedDict):
    """cell type FormOfHomeQuery"""

    value: NotRequired[HomeQuery | None]
    fields: FormFieldsOfHomeQuery
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfSetRoleInput(TypedDict):
    """cell type FormFieldsOfSetRoleInput"""

    role: FormField


class FormOfSetRoleInput(TypedDict):
    """cell type FormOfSetRoleInput"""

    value: NotRequired[SetRoleInput | None]
    fields: FormFieldsOfSetRoleInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfInviteInput(TypedDict):
    """cell type FormFieldsOfInviteInput"""

    email: FormField
    role: FormField


class FormOfInviteInput(TypedDict):
    """cell type FormOfInviteInput"""

    value: NotRequired[InviteInput | None]
    fields: FormFieldsOfInviteInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


class FormFieldsOfMemberListQuery(TypedDict):
    """cell type FormFieldsOfMemberListQuery"""

    page: FormField
    t2_page: FormField


class FormOfMemberListQuery(TypedDict):
    """cell type FormOfMemberListQuery"""

    value: NotRequired[MemberListQuery | None]
    fields: FormFieldsOfMemberListQuery
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: NotRequired[list[Value]]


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

    def replace_note(self, id_: int, draft: Draft) -> Note:
        """on replace_note(id: Int, draft: Draft)"""
        result: Note = self._request(
            "PUT /api/notes/{id}", {"id": id_, "draft": draft}, "Note", {"draft": ("body", "draft")}
        )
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
    def NotePages(self) -> NotePagesClient:
        """The handlers of cell NotePages."""
        return self._as(NotePagesClient)

    @_builtins.property
    def Orgs(self) -> OrgsClient:
        """The handlers of cell Orgs."""
        return self._as(OrgsClient)

    @_builtins.property
    def Accounts(self) -> AccountsClient:
        """The handlers of cell Accounts."""
        return self._as(AccountsClient)

    @_builtins.property
    def EntryPages(self) -> EntryPagesClient:
        """The handlers of cell EntryPages."""
        return self._as(EntryPagesClient)

    @_builtins.property
    def AccountPages(self) -> AccountPagesClient:
        """The handlers of cell AccountPages."""
        return self._as(AccountPagesClient)

    @_builtins.property
    def OrgPages(self) -> OrgPagesClient:
        """The handlers of cell OrgPages."""
        return self._as(OrgPagesClient)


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

    async def replace_note(self, id_: int, draft: Draft) -> Note:
        """on replace_note(id: Int, draft: Draft)"""
        result: Note = await self._request_async(
            "PUT /api/notes/{id}", {"id": id_, "draft": draft}, "Note", {"draft": ("body", "draft")}
        )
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
    def NotePages(self) -> AsyncNotePagesClient:
        """The handlers of cell NotePages."""
        return self._as(AsyncNotePagesClient)

    @_builtins.property
    def Orgs(self) -> AsyncOrgsClient:
        """The handlers of cell Orgs."""
        return self._as(AsyncOrgsClient)

    @_builtins.property
    def Accounts(self) -> AsyncAccountsClient:
        """The handlers of cell Accounts."""
        return self._as(AsyncAccountsClient)

    @_builtins.property
    def EntryPages(self) -> AsyncEntryPagesClient:
        """The handlers of cell EntryPages."""
        return self._as(AsyncEntryPagesClient)

    @_builtins.property
    def AccountPages(self) -> AsyncAccountPagesClient:
        """The handlers of cell AccountPages."""
        return self._as(AsyncAccountPagesClient)

    @_builtins.property
    def OrgPages(self) -> AsyncOrgPagesClient:
        """The handlers of cell OrgPages."""
        return self._as(AsyncOrgPagesClient)


class NotePagesClient(BaseClient):
    """A client for cell NotePages. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES


class AsyncNotePagesClient(BaseAsyncClient):
    """`NotePagesClient` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES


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

    def check_link(self, email: str, token: str) -> None:
        """on check_link(email: String [email, max_length(254)], token: String)"""
        result: None = self._request(
            "POST /api/password-links/check", {"email": email, "token": token}, ""
        )
        return result

    def set_password(self, email: str, token: str, password: str) -> Profile:
        """on set_password(email: String [email, max_length(254)], token: String, password: String [min_length(8), max_length(200)])"""
        result: Profile = self._request(
            "POST /api/password", {"email": email, "token": token, "password": password}, "Profile"
        )
        return result

    def login(self, email: str, password: str) -> Profile:
        """on login(email: String [email, max_length(254)], password: String [min_length(1), max_length(200)])"""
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
        """on change_password(current_password: String [min_length(1), max_length(200)], password: String [min_length(8), max_length(200)])"""
        result: Profile = self._request(
            "PUT /api/me/password",
            {"current_password": current_password, "password": password},
            "Profile",
        )
        return result

    def request_email_change(self, email: str, password: str) -> Value:
        """on request_email_change(email: String [email, max_length(254)], password: String [min_length(1), max_length(200)])"""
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
        """on delete_account(password: String [min_length(1), max_length(200)])"""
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

    async def check_link(self, email: str, token: str) -> None:
        """on check_link(email: String [email, max_length(254)], token: String)"""
        result: None = await self._request_async(
            "POST /api/password-links/check", {"email": email, "token": token}, ""
        )
        return result

    async def set_password(self, email: str, token: str, password: str) -> Profile:
        """on set_password(email: String [email, max_length(254)], token: String, password: String [min_length(8), max_length(200)])"""
        result: Profile = await self._request_async(
            "POST /api/password", {"email": email, "token": token, "password": password}, "Profile"
        )
        return result

    async def login(self, email: str, password: str) -> Profile:
        """on login(email: String [email, max_length(254)], password: String [min_length(1), max_length(200)])"""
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
        """on change_password(current_password: String [min_length(1), max_length(200)], password: String [min_length(8), max_length(200)])"""
        result: Profile = await self._request_async(
            "PUT /api/me/password",
            {"current_password": current_password, "password": password},
            "Profile",
        )
        return result

    async def request_email_change(self, email: str, password: str) -> Value:
        """on request_email_change(email: String [email, max_length(254)], password: String [min_length(1), max_length(200)])"""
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
        """on delete_account(password: String [min_length(1), max_length(200)])"""
        result: None = await self._request_async(
            "POST /api/me/deletion", {"password": password}, ""
        )
        return result


class EntryPagesClient(BaseClient):
    """A client for cell EntryPages. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES


class AsyncEntryPagesClient(BaseAsyncClient):
    """`EntryPagesClient` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES


class AccountPagesClient(BaseClient):
    """A client for cell AccountPages. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES


class AsyncAccountPagesClient(BaseAsyncClient):
    """`AccountPagesClient` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES


class OrgPagesClient(BaseClient):
    """A client for cell OrgPages. The default URL is port 8080 on this host."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES


class AsyncOrgPagesClient(BaseAsyncClient):
    """`OrgPagesClient` for asyncio and trio."""

    _object_types = _OBJECT_TYPES
    _field_types = _FIELD_TYPES


NotesClient = Client
AsyncNotesClient = AsyncClient
