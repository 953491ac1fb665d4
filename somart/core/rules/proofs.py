"""Decides whether a node may rely on the proof of a `[proved]` rule (design/schemas.md).

The annotation only asks for a proof. A package has it in its certificate, and a program that is
compiled in memory gets what `soma verify` has stored for the same sources.
"""

import json
from collections.abc import Callable, Mapping
from typing import Any

from ..base.build_certificate import CERTIFICATE, mismatch
from ..errors import SomaError
from ..model.rule_spec import ProvedRule, qualified_title
from ..txn.program import ProgramSpec, per_spec


def certified_rules(spec: ProgramSpec) -> list[Mapping[str, Any]]:
    """Return the verdicts on rules in a package's certificate, if that can be read."""
    if spec.folder is None:
        return []
    try:
        return list(json.loads((spec.folder / CERTIFICATE).read_bytes())["verify"].get("rules", ()))
    except OSError, ValueError, KeyError:
        return []


@per_spec
def unproved_rules(spec: ProgramSpec) -> list[ProvedRule]:
    """Return the rules whose check a proof would replace, but which have none."""
    if not spec.proved_rules:
        return []
    proofs = set(spec.proofs)
    if spec.folder is not None and mismatch(spec.folder) is None:
        proofs.update(x["demand"] for x in certified_rules(spec) if x["verdict"] == "proved")
    rules = (ProvedRule(*fields) for fields in spec.proved_rules)
    return [x for x in rules if proofs.isdisjoint((x.name, qualified_title(x.cell, x.name)))]


def check_proofs(spec: ProgramSpec, log: Callable[[str], None]) -> None:
    """Raise SomaError if a rule has neither a proof nor a check, and warn of each costly check."""
    remedy = "run `soma verify`" + (" and `soma build`" if spec.folder else "")
    problems = []
    for rule in unproved_rules(spec):
        problem = f'rule "{rule.name}" is marked `[proved]`, but has no proof for these sources'
        if rule.obstacle:
            problems.append(f"{problem}, and no commit can check it ({rule.obstacle}): {remedy}")
        else:
            log(f"warning: {problem}, so commits check it, which can read whole slots: {remedy}")
    if problems:
        raise SomaError("\n".join(problems))
