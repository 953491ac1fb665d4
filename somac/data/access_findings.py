"""Judges who can see and change what in each version, and whose login stays valid. No I/O."""

import re
from collections.abc import Iterator, Mapping

from somart.core.model.policy_spec import READ
from somart.core.schema.access import WRITES, Access, StoredPolicy
from somart.core.schema.claim_changes import session_changes
from somart.core.schema.model import JOBS, Schema
from somart.core.schema.scale_changes import STOP
from somart.core.txn.program import ProgramSpec
from somart.core.txn.sessions import issues_credentials

from .findings import Caveat, MigrationFinding, Versions, warning

SIGN_IN_AGAIN = "users must sign in again"
_KEEP_CLAIMS = (
    'keep a renamed claim with `[was old, wire("old")]`, and give a claim a default in the version'
    " that adds it, and in the one before you remove it"
)
_PARAMETER = re.compile(r"\{[^}]*\}")
_KEEP_CREDENTIALS = ("hours", "session_hours", "session_max_hours", "old_secrets", "secure_cookies")


def policy_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield each changed policy, with the version that may permit more."""
    old, new = versions.old.access, versions.new.access or Access()
    if old is None:
        if new.policies and versions.old.tables:
            text = "the policies may have changed: data from before Soma 0.5 does not record them"
            yield warning(text, "compare with the deployed source")
        return
    for name in (name for name in versions.new.tables if name in versions.old.tables):
        before, after = (_by_title(access, name) for access in (old, new))
        for title in (title for title in after | before if before.get(title) != after.get(title)):
            verb = "new" if title not in before else "changed" if title in after else "removed"
            text = f"{title} of {versions.new.tables[name]} is {verb}"
            if effects := [*_effects(old, new, name, title)]:
                yield warning(
                    f"{text}: {'; '.join(effects)}", "each node enforces its own policies"
                )
            else:
                yield MigrationFinding("adds", f"{text}, and both versions permit the same")
    has_jobs = any(table.kind == JOBS and table.kept for table in versions.old.tables.values())
    if has_jobs and new.policies and not old.policies:
        text = "jobs from a version without policies have no caller, and run as the system"
        yield warning(text, "let them finish first, if the policies must apply to them")


def _by_title(access: Access, table: str) -> dict[str, list[StoredPolicy]]:
    policies = access.policies.get(table, ())
    return {x.title: [same for same in policies if same.title == x.title] for x in policies}


def _effects(old: Access, new: Access, table: str, title: str) -> Iterator[str]:
    for strict, lax, operations, effect in (
        (new, old, (READ,), "old nodes and a rollback may show rows that the new version hides"),
        (old, new, (READ,), "the new version may show rows that were hidden"),
        (new, old, WRITES, "old nodes and a rollback may accept writes that it rejects"),
        (old, new, WRITES, "the new version may accept writes that were rejected"),
    ):
        if any(policy.title == title for policy in strict.stricter_than(lax, table, operations)):
            yield effect


def exposure(strict: Schema, lax: Schema) -> str:
    """Describe the rows that one version hides and another may show, or return ""."""
    if strict.access is None or lax.access is None:
        return ""
    tables = (name for name in strict.tables if name in lax.tables)
    hiding = (*strict.access.stricter_than(lax.access, name) for name in tables)
    texts = [f"rows that {title} hides" for title in dict.fromkeys(x.title for x in hiding)]
    lost = (name for name in lax.access.bypasses if name not in strict.access.bypasses)
    return ", and ".join([*texts, *(f"hidden rows through `{name}`" for name in lost)])


def bypass_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the handlers to which the policies apply in only one version."""
    old, new = versions.old.access, versions.new.access
    if not (old and new and old.policies and new.policies):
        return
    for name in sorted({*old.bypasses} ^ {*new.bypasses}):
        version = "the new version" if name in new.bypasses else "old nodes and after a rollback"
        text = f"`{name}` has [bypass_policies] only in {version}"
        yield warning(text, "it can read and write all rows there")


def guard_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the handlers that require another user, role or signature than before."""
    old = _guards(versions.deployed) if versions.deployed else {}
    for key, (name, guard) in _guards(versions.spec).items():
        if key in old and (before := old[key][1]) != guard:
            text = f"`{name}` is [{guard}] now, and was [{before}]"
            yield warning(text, "each node enforces its own guards")


def _guards(spec: ProgramSpec) -> dict[str, tuple[str, str]]:
    """Return the name and the guard of each public handler, by its stored name and its route."""
    guards = {}
    for cell in spec.live:
        for info in (info for info in cell.soma_handlers.values() if not info.private):
            guard = f"{cell.soma_name}.{info.name}", str(info.access or "public")
            guards[info.was or f"{cell.soma_path}.{info.name}"] = guard
            if info.route:
                guards[f"{info.route.method} {_PARAMETER.sub('{}', info.route.path)}"] = guard
    return guards


def has_guards(spec: ProgramSpec) -> bool:
    """Return whether any handler requires a user, a role or a signature."""
    return any(info.access for cell in spec.live for info in cell.soma_handlers.values())


def session_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the changes of `Claims` by which one version rejects the logins of the other."""
    old, new = versions.old, versions.new
    caveat: Caveat | None = None
    if changes := session_changes(old, new):
        caveat = "sign in again"
        text, way_out = "the claims of existing sessions and tokens do not fit:", SIGN_IN_AGAIN
    elif changes := session_changes(new, old):
        text, way_out = "the claims of new sessions may not fit old nodes, for which", STOP
    else:
        return
    text += " " + "; ".join(change.text for change in changes)
    if issues_credentials(versions.spec) and not all(change.is_legacy for change in changes):
        yield MigrationFinding("stop", text, f"{way_out}, or {_KEEP_CLAIMS}", caveat=caveat)
    else:
        yield warning(text, "a token or key whose claims do not fit gets status 401")


def credential_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the changes of soma.toml by which a session or token may end or name another user."""
    if versions.deployed is None:
        return
    old, new = (_credential_sections(spec) for spec in (versions.deployed, versions.spec))
    for title in (title for title, section in old.items() if new.get(title) != section):
        text = f"{title} in soma.toml has changed"
        yield warning(text, "existing sessions and tokens may be rejected, or name another user")


def _credential_sections(spec: ProgramSpec) -> dict[str, object]:
    manifest = spec.manifest
    sections: dict[str, Mapping[str, object]] = {"[auth]": manifest.auth}
    if issues_credentials(spec):  # without one, the nodes generate a secret
        sections["[auth]"] = {"secret": None, **manifest.auth}
    sections |= {f"[auth.{name}]": section for name, section in manifest.bearer_tokens.items()}
    sections |= {f"[auth.login.{name}]": x for name, x in manifest.login_providers.items()}
    deciding = (
        {k: v for k, v in x.items() if k not in _KEEP_CREDENTIALS} for x in sections.values()
    )
    return {title: keys for title, keys in zip(sections, deciding, strict=True) if keys}
