"""The types of main.cell."""

from typing import NotRequired, TypedDict

from ._somart.core.values import Value, Variant

Role = Variant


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


class Frame(TypedDict):
    """cell type Frame — ui.cell"""

    name: str
    menu: list[Value]
    words: dict[str, str]
    language: str
    zone: str
    stylesheet: NotRequired[str | None]


class PageView(TypedDict):
    """cell type PageView — ui.cell"""

    name: str
    menu: list[Value]
    words: dict[str, str]
    language: str
    zone: str
    stylesheet: NotRequired[str | None]
    method: str
    path: str
    query: dict[str, Value]
    back: str
    done: str
    moved: str


class TableColumn(TypedDict):
    """cell type TableColumn — ui.cell"""

    label: str
    sort: NotRequired[str | None]


class TableRow(TypedDict):
    """cell type TableRow — ui.cell"""

    id: str
    cells: list[Value]
    buttons: list[Value]


class Caller(TypedDict):
    """cell type Caller — accounts.cell"""

    user: str
    roles: list[str]
    claims: dict[str, Value]


class NoteListQuery(TypedDict):
    """cell type NoteListQuery — main.cell"""

    q: str
    page: int
    sort: str
    dir: str


class LoginInput(TypedDict):
    """cell type LoginInput — pages.cell"""

    email: str
    password: str


class RequestLinkInput(TypedDict):
    """cell type RequestLinkInput — pages.cell"""

    email: str


class SetPasswordInput(TypedDict):
    """cell type SetPasswordInput — pages.cell"""

    email: str
    token: str
    password: str


class HomeQuery(TypedDict):
    """cell type HomeQuery — pages.cell"""

    page: int
    t2_page: int


class CreateOrgInput(TypedDict):
    """cell type CreateOrgInput — pages.cell"""

    name: str


class RequestEmailChangeInput(TypedDict):
    """cell type RequestEmailChangeInput — pages.cell"""

    email: str
    password: str


class ChangePasswordInput(TypedDict):
    """cell type ChangePasswordInput — pages.cell"""

    current_password: str
    password: str


class DeleteAccountInput(TypedDict):
    """cell type DeleteAccountInput — pages.cell"""

    password: str


class ChangeEmailInput(TypedDict):
    """cell type ChangeEmailInput — pages.cell"""

    email: str
    token: str


class MemberListQuery(TypedDict):
    """cell type MemberListQuery — pages.cell"""

    page: int
    t2_page: int


class InviteInput(TypedDict):
    """cell type InviteInput — pages.cell"""

    email: str
    role: Role


class SetRoleInput(TypedDict):
    """cell type SetRoleInput — pages.cell"""

    role: Role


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


class FormFile(TypedDict):
    """cell type FormFile — main.cell"""

    name: str
    control: str
    removed: bool


class FormChoice(TypedDict):
    """cell type FormChoice — main.cell"""

    value: str
    label: str


class FormField(TypedDict):
    """cell type FormField — main.cell"""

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
    files: list[FormFile]
    label: str
    kind: str
    required: bool
    optional: bool
    multiple: bool
    choices: list[FormChoice]
    parts: list[Value]


class FormFieldsOfDraft(TypedDict):
    """cell type FormFieldsOfDraft — main.cell"""

    title: FormField
    body: FormField


class FormOfDraft(TypedDict):
    """cell type FormOfDraft — main.cell"""

    value: NotRequired[Draft | None]
    fields: FormFieldsOfDraft
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfNoteListQuery(TypedDict):
    """cell type FormFieldsOfNoteListQuery — main.cell"""

    q: FormField
    page: FormField
    sort: FormField
    dir: FormField


class FormOfNoteListQuery(TypedDict):
    """cell type FormOfNoteListQuery — main.cell"""

    value: NotRequired[NoteListQuery | None]
    fields: FormFieldsOfNoteListQuery
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfSetPasswordInput(TypedDict):
    """cell type FormFieldsOfSetPasswordInput — pages.cell"""

    email: FormField
    token: FormField
    password: FormField


class FormOfSetPasswordInput(TypedDict):
    """cell type FormOfSetPasswordInput — pages.cell"""

    value: NotRequired[SetPasswordInput | None]
    fields: FormFieldsOfSetPasswordInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfRequestLinkInput(TypedDict):
    """cell type FormFieldsOfRequestLinkInput — pages.cell"""

    email: FormField


class FormOfRequestLinkInput(TypedDict):
    """cell type FormOfRequestLinkInput — pages.cell"""

    value: NotRequired[RequestLinkInput | None]
    fields: FormFieldsOfRequestLinkInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfLoginInput(TypedDict):
    """cell type FormFieldsOfLoginInput — pages.cell"""

    email: FormField
    password: FormField


class FormOfLoginInput(TypedDict):
    """cell type FormOfLoginInput — pages.cell"""

    value: NotRequired[LoginInput | None]
    fields: FormFieldsOfLoginInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfChangeEmailInput(TypedDict):
    """cell type FormFieldsOfChangeEmailInput — pages.cell"""

    email: FormField
    token: FormField


class FormOfChangeEmailInput(TypedDict):
    """cell type FormOfChangeEmailInput — pages.cell"""

    value: NotRequired[ChangeEmailInput | None]
    fields: FormFieldsOfChangeEmailInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfDeleteAccountInput(TypedDict):
    """cell type FormFieldsOfDeleteAccountInput — pages.cell"""

    password: FormField


class FormOfDeleteAccountInput(TypedDict):
    """cell type FormOfDeleteAccountInput — pages.cell"""

    value: NotRequired[DeleteAccountInput | None]
    fields: FormFieldsOfDeleteAccountInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfChangePasswordInput(TypedDict):
    """cell type FormFieldsOfChangePasswordInput — pages.cell"""

    current_password: FormField
    password: FormField


class FormOfChangePasswordInput(TypedDict):
    """cell type FormOfChangePasswordInput — pages.cell"""

    value: NotRequired[ChangePasswordInput | None]
    fields: FormFieldsOfChangePasswordInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfRequestEmailChangeInput(TypedDict):
    """cell type FormFieldsOfRequestEmailChangeInput — pages.cell"""

    email: FormField
    password: FormField


class FormOfRequestEmailChangeInput(TypedDict):
    """cell type FormOfRequestEmailChangeInput — pages.cell"""

    value: NotRequired[RequestEmailChangeInput | None]
    fields: FormFieldsOfRequestEmailChangeInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfCreateOrgInput(TypedDict):
    """cell type FormFieldsOfCreateOrgInput — pages.cell"""

    name: FormField


class FormOfCreateOrgInput(TypedDict):
    """cell type FormOfCreateOrgInput — pages.cell"""

    value: NotRequired[CreateOrgInput | None]
    fields: FormFieldsOfCreateOrgInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfHomeQuery(TypedDict):
    """cell type FormFieldsOfHomeQuery — pages.cell"""

    page: FormField
    t2_page: FormField


class FormOfHomeQuery(TypedDict):
    """cell type FormOfHomeQuery — pages.cell"""

    value: NotRequired[HomeQuery | None]
    fields: FormFieldsOfHomeQuery
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfSetRoleInput(TypedDict):
    """cell type FormFieldsOfSetRoleInput — pages.cell"""

    role: FormField


class FormOfSetRoleInput(TypedDict):
    """cell type FormOfSetRoleInput — pages.cell"""

    value: NotRequired[SetRoleInput | None]
    fields: FormFieldsOfSetRoleInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfInviteInput(TypedDict):
    """cell type FormFieldsOfInviteInput — pages.cell"""

    email: FormField
    role: FormField


class FormOfInviteInput(TypedDict):
    """cell type FormOfInviteInput — pages.cell"""

    value: NotRequired[InviteInput | None]
    fields: FormFieldsOfInviteInput
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]


class FormFieldsOfMemberListQuery(TypedDict):
    """cell type FormFieldsOfMemberListQuery — pages.cell"""

    page: FormField
    t2_page: FormField


class FormOfMemberListQuery(TypedDict):
    """cell type FormOfMemberListQuery — pages.cell"""

    value: NotRequired[MemberListQuery | None]
    fields: FormFieldsOfMemberListQuery
    errors: list[str]
    code: NotRequired[str | None]
    raw_submission: NotRequired[dict[str, Value] | None]
    hidden: list[Value]
