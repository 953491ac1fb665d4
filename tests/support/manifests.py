"""The `soma.toml` of a test program."""

import re


def with_edition(manifest, edition):
    """Return `manifest` with `edition` in its `[package]`, unless it names one itself."""
    if edition is None or re.search(r"(?m)^edition\b", manifest):
        return manifest
    if "[package]" not in manifest:
        manifest += '\n[package]\nname = "app"\n'
    return manifest.replace("[package]", f'[package]\nedition = "{edition}"')
