"""Versions of one program, from which the tests of migrations choose."""

import tempfile
from functools import cache
from pathlib import Path

import pytest

from somac.check.passes import check
from somac.cli.pipeline.compile_pipeline import read
from somac.frontend.diagnostics import Severity
from tests.support.programs import compile_program

HANDLERS = """
    on put(id: String, user: Map) { users.set(id, user) }
    on one(id: String) { users.get(id) }
    on remove(id: String) { users.delete(id) }
    on everyone() { users.values }
    on named(name: String) { users.values |> filter(u => u.name == name) }
    on guarded(id: String) { try { users.get(id) }.value ?? from_json("\\"none\\"") }
"""
STRONG = "scale { replicas: 3, consistency: strong, tolerance: 1 }"

OLD = f"""
cell type User {{ name: String, zip: Int, hash: String }}
cell Shop {{
    memory {{
        users: Map<String, User> [persistent]
        likes: Map<String, Int> [persistent]
    }}
    {HANDLERS}
    on like(id: String) {{ likes.set(id, 1) }}
    on liked() {{ likes.len }}
}}"""

NEW = f"""
cell type OldUser {{ name: String, zip: Int, hash: String }}
cell type User {{ name: String, zip: String }}
cell Shop {{
    memory {{
        users: Map<String, User> [persistent]
        hashes: Map<String, String> [persistent]
    }}
    {HANDLERS}
    on register(id: String, user: Map, hash: String) {{
        users.set(id, user)
        hashes.set(id, hash)
    }}
    on hash_of(id: String) {{ hashes.get(id) }}
    on rehash(id: String, hash: String) {{ hashes.set(id, hash) }}
    on hashed() {{ [hashes.len, hashes.keys, hashes.values] }}
    on living_in(zip: String) {{ users.values |> filter(u => u.zip == zip) }}
    migrate 1 {{
        convert users(u: OldUser) into hashes {{ u.hash }}
        convert users(u: OldUser) {{
            require u.zip >= 0 else "no such zip code"
            {{ name: u.name, zip: to_string(u.zip) }}
        }}
        revert users(u: User, hashes: String) {{
            {{ name: u.name, zip: to_int(u.zip) ?? 0, hash: hashes }}
        }}
        drop likes
    }}
}}"""


def strong(source):
    return source.replace("    on put(", f"{STRONG}\n on put(", 1)


def loaded(source):
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "soma.toml").write_text('[package]\nname = "shop"\n')
        Path(folder, "app.cell").write_text(source)
        return read(f"{folder}/app.cell")


def errors_of(source):
    unit = loaded(source)
    return [d for d in check(unit.program, unit.manifest) if d.severity is Severity.ERROR]


@cache
def spec_of(source):
    unit = loaded(source)
    return compile_program(unit.program, unit.manifest)


def digest_of(source):
    return spec_of(source).cell("Shop").soma_migrations[0].digests[0]


def corrected(source, original):
    """Declare that the first migration of a program is that of another."""
    same = f'same("{digest_of(source)}", "{digest_of(original)}")'
    return source.replace("migrate 1", f"migrate 1 [{same}]")


def one_quick(first, *others):
    """Return test parameters of which only the first runs outside `make soak`."""
    return [first, *(pytest.param(one, marks=pytest.mark.soak) for one in others)]


def old_user(number):
    return {"name": f"n{number % 7}", "zip": number, "hash": f"h{number}"}


def new_user(number):
    return {"name": f"n{number % 7}", "zip": str(number)}
