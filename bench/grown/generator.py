"""Write the reference product: the modules in base/ and product/, and generated ones.

    python bench/grown/generator.py FOLDER MODULES

With 0 generated modules the program has 1,236 lines, and with 38 it has 5,759.

A generated module has two slots, ten or eleven routes, three rules and two tests. It refers to an
earlier module, and has one of four features. It writes no slot that a rule in product/ reads.
"""

import argparse
import random
import shutil
from pathlib import Path
from string import Template

HERE = Path(__file__).resolve().parent
PACKAGE = "x"
"""The name of the project, and of the Python package that `soma build` makes of it."""

NOUNS = (HERE / "templates" / "nouns.txt").read_text("utf-8").split()
FEATURES = ["state_machine", "mail", "report", "delayed_job"]
FIELDS = [
    "due: Date?",
    "priority: Int [ge(1), le(5)] = 3",
    "tags: List<String> = []",
    "site: Address?",
    "price: Money = 0",
    "urgent: Bool = false",
    "owner: String? [email]",
    "seen: DateTime?",
]


def write_base(folder):
    """Write accounts, organisations and notes: a product starter that stays as it was measured."""
    shutil.copytree(HERE / "base", folder, dirs_exist_ok=True)
    _replace(Path(folder, "soma.toml"), "{name}", f'"{PACKAGE}"\nimport_name = "{PACKAGE}"')


def grow(folder, modules):
    """Write the reference product with `modules` generated modules. The output is deterministic."""
    if not 0 <= modules <= len(NOUNS):
        raise ValueError(f"the number of modules must be from 0 to {len(NOUNS)}, not {modules}")
    folder = Path(folder)
    write_base(folder)
    (folder / "main.access.toml").unlink()  # It describes only the base.
    shutil.copytree(HERE / "product", folder, dirs_exist_ok=True)
    _replace(folder / "main.cell", "use lib::orgs\n", "use lib::orgs\nuse erp\n")

    rng = random.Random(1)
    for index, noun in enumerate(NOUNS[:modules]):
        values = {
            "noun": noun,
            "Noun": noun.title(),
            "parent": rng.choice(["project", *NOUNS[:index]]),
            "quota": rng.choice([5, 10, 100]),
            "fields": "\n    ".join(rng.sample(FIELDS, rng.randint(2, 5))),
        }
        values["feature"] = _render(FEATURES[index % len(FEATURES)], values).rstrip()
        (folder / "erp" / f"{noun}s.cell").write_text(_render("module", values), "utf-8")
        (folder / "tests" / f"{noun}s.cell").write_text(_render("tests", values), "utf-8")


def _render(template, values):
    text = (HERE / "templates" / f"{template}.cell.in").read_text("utf-8")
    return Template(text).substitute(values)


def _replace(path, old, new):
    text = path.read_text("utf-8")
    if old not in text:
        raise ValueError(f"{path.name} no longer contains {old!r}")
    path.write_text(text.replace(old, new), "utf-8")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("folder", type=Path, help="a new or empty folder")
    parser.add_argument("modules", type=int, help=f"from 0 to {len(NOUNS)}")
    options = parser.parse_args()
    # Modules of an earlier, larger program would stay part of this one.
    if any(options.folder.glob("*")):
        parser.error(f"{options.folder} is not empty")
    try:
        grow(options.folder, options.modules)
    except ValueError as error:
        parser.error(str(error))


if __name__ == "__main__":
    main()
