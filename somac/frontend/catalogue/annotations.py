"""Every word that may stand in the brackets of a declaration, such as `status(201)` or `ttl(1h)`.

The checker and its suggestions, the editor, `soma explain` and the manual's list read this table.
The checks of an annotation's arguments are in the package of its subject.
"""

import re
from enum import Enum
from functools import cache
from typing import NamedTuple

from ..base.spelling import nearest

_MOST_EXAMPLES = 12  # more would not fit in two lines of a diagnostic


class Target(Enum):
    """What an annotation applies to. The value completes "it belongs on …"."""

    HANDLER = "a handler"
    ROUTE = "a route"
    GET_ROUTE = "a GET route or an `authenticate` handler"
    HOOK = "a handler that the server calls"
    WEBSOCKET = "the handler `ws`"
    PYTHON = "a Python handler"
    PARAMETER = "a route's parameter"
    CELL = "a cell"
    SLOT = "a slot"
    VALUE = "the type of a value"
    FIELD = "a field"
    RECORD = "a record type"
    SUM = "a sum type"
    SETTING = "a setting"
    JOB = "a `later` or a step"
    AUDIENCE = "a job or an event"
    EVENT = "a `publish` or an `emit`"
    MACHINE = "a state machine"
    WORKFLOW = "a workflow"
    RULE = "a rule"
    INVARIANT = "an invariant"
    POLICY = "a policy"
    MIGRATION = "a migration"
    RENAMED = "a renamed declaration"


HANDLER_TARGETS = (Target.HANDLER, Target.ROUTE, Target.GET_ROUTE, Target.HOOK, Target.WEBSOCKET)
"""The targets that a handler with a body can be."""
HIDDEN_ANNOTATIONS = ("deterministic",)
"""The annotations that completion omits, because new programs rarely need them."""


class AnnotationInfo(NamedTuple):
    """One meaning of an annotation. `section` is its address in the manual."""

    name: str
    example: str
    targets: tuple[Target, ...]
    summary: str
    section: str


# Each block starts with a section of the manual. A row has an example, the targets and a summary.
# `soma explain` prints the section of a name's first row.
_TABLE = """
sessions#access-rules
    user                    HANDLER CELL   only authenticated callers
    role(admin)             HANDLER CELL   only callers with one of these roles
    public                  HANDLER CELL   open to everyone

sessions#webhooks
    signed(stripe)          HANDLER CELL   only requests with the signature of this webhook

rate-limits#rate-limits
    rate_limit(100, "1min", user)   HANDLER CELL   at most so many calls in that time

rate-limits#sharing-a-limit
    limits_of(Accounts.login)   ROUTE      its requests count as requests to that route

pages#frames
    frame(shop_frame)       CELL           gives the name, menu, words and zone of its pages

pages#tenants
    all_tenants             HANDLER        it leaves the tenant of the page that calls it

routes#routes
    status(201)             ROUTE          the status of a success
    embed                   ROUTE          the body holds the arguments by name, even a single one
    max_body("100MiB")      ROUTE          its own limit on the body; its files are streamed
    prefix: "/api"          CELL           precedes the paths of its routes

routes#get-routes-with-effects
    effects                 GET_ROUTE      it may write

outgoing-requests#requests-in-a-transaction
    effects                 HANDLER        its external calls may be repeated, or outlive a rollback

routes#parameters-and-validation
    query                   PARAMETER      comes from the query string
    header("If-Match")      PARAMETER      comes from a header
    cookie                  PARAMETER      comes from a cookie
    body                    PARAMETER      is the whole body, unparsed for a String or Bytes

routes#response-headers
    header("X-Frame-Options", "DENY")   CELL   a header of all its responses

openapi#openapi
    tag("Notes")            ROUTE          its group in the API documentation
    tag: "Notes"            CELL           the group of its routes in the API documentation
    form                    ROUTE          the API documentation describes its body as a form

http-errors#custom-error-responses
    error_handler           HOOK           builds the response for each error

http-errors#rejected-forms
    rejected_to(edit_page)   ROUTE          this handler shows a browser the route's rejections

sessions#the-login-page
    login_page              ROUTE          where a browser is sent if it has no session

http-errors#failures-and-responses
    commit_on_error         HANDLER        it means to keep its writes with an error status

sessions#current-roles
    session_roles           HOOK           gives the roles of a session, at each request
    fixed_roles             HANDLER        the roles that it gives last as long as the session

sessions#tokens-in-a-slot
    authenticate            HOOK           finds the caller for a credential

tokens#login-handlers
    login                   HOOK           runs at each single sign-on
    first_login(accounts)   HOOK           runs for a user who has no row in this slot

event-streams#websocket
    events(placed)          WEBSOCKET      the events that its clients receive

job-options#jobs
    outside                 HANDLER        a job that runs outside a transaction, at least once

job-options#jobs-and-states
    any_state               HANDLER        the job may outlive the state that waits for it

query-planner#cost-verdicts
    bounded                 HANDLER        `soma check` fails unless its reads are limited
    scan                    HANDLER        it may read a whole slot

sharding#setting-up-shards
    single_shard            HANDLER        `soma check` fails unless it stays on one shard

policies#annotations-of-handlers
    bypass_policies         HANDLER WORKFLOW   no row policy applies to it
    per_user                HANDLER        its checks and loops are meant only for the caller's rows
    any_caller              HANDLER        any caller may choose the rights that it stores

cells#handlers
    deterministic           HANDLER        it uses no clock, randomness, network or files

imports#stable-names-for-clients
    main                    CELL           its operation ids and client methods have no prefix
    exported_as("Draft")    CELL RECORD SUM   the name that clients see

cells#memory
    persistent              SLOT           data survives restarts, which is the default
    ephemeral               SLOT           data is lost at a restart
    consistent              SLOT           all readers see the same order of writes
    eventual                SLOT           replicas converge eventually
    local                   SLOT           stays on one node
    immutable               SLOT           a key is written once
    versioned               SLOT   earlier values are kept, optionally for a time: versioned(90d)
    ttl(1h)                 SLOT           entries expire after a time
    retain(30d)             SLOT           entries are kept for a time
    capacity(1000)          SLOT           limits the number of entries
    evict(lru)              SLOT           the eviction policy of a full slot
    encrypted               SLOT           data is encrypted at rest
    max_key_bytes(64)       SLOT           larger keys are rejected
    max_value_bytes(1024)   SLOT           larger values are rejected
    public                  SLOT           needs no row policy
    private                 SLOT           only its own cell uses it
    reference               SLOT           every database holds all rows

cells#unique-constraints
    unique(email)           SLOT           these fields are unique; with `global`, across tenants

query-planner#explicit-indexes
    indexed(customer)       SLOT           indexes the rows by these fields

integrity#foreign-keys
    references(author -> users)   SLOT     a field holds a key of another slot

integrity#changing-a-ttl
    expire_existing(1h)     SLOT           confirms this `ttl` for the stored rows

policies#slots-of-a-tenant
    tenant(org)             SLOT           each row belongs to the tenant in this field
    no_tenant               SLOT           its rows belong to no tenant

cells#cells
    local                   CELL           each node has its own slots, states, jobs and ids

validation#constraints
    min_length(1)           VALUE          the minimum length
    max_length(80)          VALUE          the maximum length
    ge(0)                   VALUE          at least this number
    gt(0)                   VALUE          above this number
    le(100)                 VALUE          at most this number
    lt(100)                 VALUE          below this number
    pattern("^[a-z]+$")     VALUE          matches this regular expression
    max_size("5MB")         VALUE          the maximum size of a File
    accept("image/*")       VALUE          the media types or extensions of a File
    places(2)               VALUE          the maximum number of decimal places
    email                   VALUE          an email address
    time_zone               VALUE          the name of a time zone

validation#labels-and-controls
    label("SKU")            FIELD PARAMETER   its name on a page
    help("Without tax")     FIELD PARAMETER   a form shows this text at its control
    group("Contact")        FIELD PARAMETER   a form puts it under this heading
    multiline               FIELD PARAMETER   a form takes it in a text area

languages#amounts
    currency("EUR")         FIELD PARAMETER   a page shows it with the sign of this currency

validation#field-names-nulls-and-unknown-fields
    wire("$ref")            FIELD PARAMETER   the name that clients use
    ignore_unknown          RECORD SUM     unknown fields of the input are dropped
    camel_case              RECORD SUM     clients use the field names in camelCase
    omit_null               FIELD RECORD SUM   the output has no field for `()`
    not_secret              FIELD          it is no secret, although its name suggests one
    tag("type")             SUM            the field that names the variant
    other(Unknown)          SUM            the variant for unknown names

secrets#secrets-in-responses
    reveals(api_key)        HANDLER        it is meant to send these secret fields to clients

environment#sources
    secret                  SETTING        its value is masked in errors and logs

job-options#options
    in 3d                   JOB            runs after this delay
    at due                  JOB            runs at this time
    tries 5                 JOB            the maximum number of attempts
    pause 2s..10min         JOB            the backoff between attempts
    timeout 10s             JOB            the time limit of an attempt

job-options#rate-limits-and-concurrency-limits
    at_once 5               JOB            the concurrency limit
    rate 100 per 1min       JOB            the rate limit
    by customer             JOB            the limits apply to each value of this key
    priority 5              JOB            its rank among the jobs that are due
    fair customer           JOB            the values of this key take turns

job-options#unique-jobs-and-their-status
    unique id               JOB            at most one job with this key is pending

policies#jobs-within-a-tenant
    tenant org              JOB            the job can use only the rows of this tenant

policies#naming-an-audience
    row orders[id]          AUDIENCE       visible to those who may read this row
    caller                  AUDIENCE       visible to the caller
    public                  AUDIENCE       visible to everyone

event-streams#channels
    to "home:{user}"        EVENT          the channel, or the List of channels, of an event

python-api#declaring-a-python-handler
    python("math:tan")      PYTHON         the function that implements it
    pure                    PYTHON         it has no side effects
    process                 PYTHON         it runs in a worker process
    timeout(10s)            PYTHON         the time limit of a call
    raises(KeyError)        PYTHON         these exceptions reject the call with 422
    file_streams            PYTHON         it receives each File as a stream

cells#state-machines
    max_instances(1000)     MACHINE SLOT   maximum number of state machine instances
    public                  MACHINE WORKFLOW   no row policy applies to its states
    rows(orders)            MACHINE WORKFLOW   its states end with these rows, whose policies apply

workflow-steps#properties
    encrypted               WORKFLOW       its stored variables are encrypted at rest
    keep(30d)               WORKFLOW       how long a finished run is stored
    adopts                  WORKFLOW       takes over the entities of a state machine
    accepts("…")            WORKFLOW       confirms an edit for the runs that are under way

rules#writing-rules
    enforced                RULE           requests may rely on the rejection of a violation
    proved                  RULE           `soma verify` fails unless it proves the rule
    scan                    RULE           its check at commit may read any number of rows
    unchecked               RULE           no commit checks it
    except_expiry           RULE           `ttl` and `evict` may remove the rows that it protects

replication#invariants
    local                   INVARIANT      each node checks only its own writes

policies#declaring-a-policy
    read                    POLICY         applies to reads
    write                   POLICY         applies to inserts, updates and deletions
    insert                  POLICY         applies to new rows
    update                  POLICY         applies to changes of a row
    delete                  POLICY         applies to deletions
    public                  POLICY         anonymous callers may pass it too
    proved                  POLICY         `soma verify` fails if hidden rows may disable a check
    except_cascade          POLICY         a cascade may delete the rows that it protects
    any_caller              POLICY         it is meant to hold whoever the caller is

policies#roles-and-outsiders
    admits(Customer)        POLICY         it lets these roles into a slot with `roles(…)`

schema-changes#renaming-with-was
    was old_name            RENAMED        the name under which its data is stored

schema-changes#numbered-migrations
    hold                    MIGRATION      keeps a migration with a way back waiting
    skip_rules              MIGRATION      converted rows may violate rules
    same("NEW", "OLD")      MIGRATION      confirms that an edit gives the same results

cells#rare-slot-properties
    replicated(3)           SLOT           the number of stored copies
    max_element_bytes(1024)   SLOT         larger items of a List are rejected
"""


def _parse_row(row: str, section: str) -> AnnotationInfo:
    example, target_names, summary = re.split(" {3,}", row.strip())
    name = re.split(r"\W", example)[0]
    targets = tuple(Target[target] for target in target_names.split())
    return AnnotationInfo(name, example, targets, summary, section)


ANNOTATIONS = tuple(
    _parse_row(row, section)
    for section, *rows in map(str.splitlines, _TABLE.strip().split("\n\n"))
    for row in rows
)


@cache
def annotations_of(*targets: Target) -> dict[str, AnnotationInfo]:
    """Return the annotations that apply to any of `targets`, by name."""
    return {info.name: info for target in targets for info in ANNOTATIONS if target in info.targets}


def meanings_of(name: str) -> list[AnnotationInfo]:
    """Return the rows of a name. `public`, for example, has one for slots and one for handlers."""
    return [info for info in ANNOTATIONS if info.name == name]


def describe_targets(*meanings: AnnotationInfo) -> str:
    """Return where annotations apply, such as "a handler or a cell"."""
    return " or ".join(target.value for info in meanings for target in info.targets)


def annotation_fix(word: str, *targets: Target) -> str:
    """Return the advice for an annotation that is misspelled, misplaced or unknown on `targets`."""
    known = annotations_of(*targets)
    if word in known:
        return f"write it like `{known[word].example}`, on {describe_targets(known[word])}"
    if meanings := meanings_of(word):
        return f"`{word}` belongs on {describe_targets(*meanings)}; see `soma explain {word}`"
    if near := nearest(word, known):
        return f"write `{known[near].example}`"
    if len(known) > _MOST_EXAMPLES:
        return f"write one of {', '.join(known)}"
    return f"write one of {', '.join(f'`{info.example}`' for info in known.values())}"
