"""Invented values of settings, for the tools that run a program without its environment."""

from dataclasses import replace
from random import Random

from ..core.txn.program import ProgramSpec
from ..core.validation.settings import codecs_of, default_of
from .random_arguments import ArgumentGenerator, IdentifierPool


def with_sample_settings(spec: ProgramSpec) -> ProgramSpec:
    """Give each setting its default, or else always the same valid value."""
    generator, values = ArgumentGenerator(spec.types, IdentifierPool()), {}
    for one, codec in codecs_of(spec):
        if one.default or codec.optional:
            values[one.name] = default_of(one, codec)
        elif one.type == "String" and one.name.endswith("URL"):
            values[one.name] = f"https://{one.name.lower().replace('_', '-')}.invalid"
        else:
            values[one.name] = generator.draw(Random(one.name), one.type)
    return replace(spec, setting_values=values)
