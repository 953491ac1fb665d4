"""Loads programs with queries, and calls their handlers."""

from inspect import isawaitable

from somac.load import load_text
from somac.typecheck import infer


def loaded(text):
    found = load_text(text, "shop.cell")
    assert found.program is not None, found.diagnostics
    assert not infer(found.program).mismatches
    return found.program


async def call(cell, name, *args):
    result = getattr(cell, name)(*args)
    return await result if isawaitable(result) else result
