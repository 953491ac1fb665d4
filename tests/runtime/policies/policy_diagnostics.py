"""Programs with policies, and what `check` reports about them."""

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest

OWN = 'policy "p" for d in docs { d.owner == caller.user }'


def loaded(text):
    slots = "docs: Map<Int, Doc> [persistent]  seats: Map<String, Int> [persistent]"
    slots += " log: List<Doc> [local]"
    source = f"cell type Doc {{ owner: String }} cell A {{ memory {{ {slots} }}\n{text} }}"
    return load_text(source, "a.cell")


def reported(source):
    unit = load_text(source, "a.cell")
    return [item for item in unit.diagnostics or check(unit.program, Manifest()) if item.counted]
