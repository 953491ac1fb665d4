"""Compatibility aliases: module names of released versions that programs may still import.

Tests written by `soma verify --emit-tests` import the three replay modules.
"""

MOVED_MODULES = {
    "cli.replicating": "cli.replica_trace_replay",
    "cli.walking": "cli.trace_replay",
    "explore.again": "explore.replay",
    "fixing": "autofix",
    "formatting": "formatter",
    "frontend.load": "load",
    "linting": "linter",
}
