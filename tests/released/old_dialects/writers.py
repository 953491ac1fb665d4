"""Small programs in the dialects before edition 2028, whose data `data.tar.xz` holds.

With `SOMA=/path/to/soma` of release 0.8.0, `python -m tests.released.old_dialects.writers` records
that archive again. It has a data directory for each entry of `WRITERS`.
"""

import os
import shutil
import subprocess
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

ARCHIVE = Path(__file__).with_name("data.tar.xz")
POINT = "cell type P { x: Int }"
PLAN = 'cell type Plan { variants { Free, Paid = "paid" } }'
MACHINE = "state order { initial: new  new -> paid  paid -> paid }"
ADDRESSES = """
    cell type Geo { lat: Float, note: String? }
    cell type Address { city: String, zip: String?, geo: Geo? }
    cell type Seat { at: Address }
    cell type Mark { variants { Pin { at: Address, label: String? } } }
"""


def program(slot, body, types="", more="", properties="persistent"):
    """Return a program with the slot `s` and the handler `run`."""
    return f"""{types}
    cell A {{
        memory {{ s: {slot} [{properties}] }}
        on run() {{ {body} }}
        {more}
    }}"""


def untyped(json):
    """Return an expression for a JSON value whose type the checker does not know."""
    escaped = json.replace('"', '\\"')
    return f'from_json("{escaped}")'


def rows_with(field, *values):
    """Return a program that stores a `Row` with each of some JSON values."""
    writes = (f's.set("k{at}", {{ x: {untyped(value)} }})' for at, value in enumerate(values))
    return program("Map<String, Row>", "\n".join(writes), f"cell type Row {{ x: {field} }}")


def keyed_by(kind, key):
    return program(f"Map<{kind}, Int>", f"s.set({untyped(key)}, 1)", PLAN)


class Writer(NamedTuple):
    """The `versions` of a program, which run in this order."""

    edition: str | None
    versions: tuple[str, ...]


def without_edition(*versions):
    return Writer(None, versions)


def in_2027(*versions):
    return Writer("2027", versions)


TEA = 'map("title", "tea", "paid", true)'
PAYS_TWICE = program("Map", 'transition("1", "paid")  transition("_" + "_a", "paid")', more=MACHINE)
STORES_POINT = program("Map<String, P>", 's.set("a", P { x: 1 })', POINT)
HIDES_ROW = program("Map<String, Int>", 's.set("__n", 5)  s.set("a", 1)')

WRITERS = {
    "json-in-untyped-slot": without_edition(program("Map", f's.set("a", to_json({TEA}))')),
    "json-in-any-slot": without_edition(program("Map<String, Any>", f's.set("a", to_json({TEA}))')),
    "json-in-string-slot": without_edition(
        program("Map<String, String>", f's.set("a", to_json({TEA}))')
    ),
    "json-in-record-slot": without_edition(
        program("Map<String, P>", 'let v: Any = to_json(map("x", 1))  s.set("a", v)', POINT)
    ),
    "json-in-unique-slot": without_edition(
        program(
            "Map<String, Map>", f's.set("a", to_json({TEA}))', "", "", "persistent, unique(title)"
        )
    ),
    "map-in-string-slot": without_edition(
        program("Map<String, String>", f'let v: Any = {TEA}  s.set("a", v)')
    ),
    "float-in-int-slot": without_edition(
        program("Map<String, Int>", f's.set("a", {untyped("2.5")})  s.set("b", 1)')
    ),
    "int-in-float-slot": without_edition(
        program("Map<String, Float>", f's.set("a", {untyped("2")})')
    ),
    "float-in-decimal-slot": without_edition(
        program("Map<String, Decimal>", f's.set("a", {untyped("0.1")})')
    ),
    "loose-date": without_edition(program("Map<String, Date>", 's.set("a", "5 Jan 2024")')),
    "string-for-variant": without_edition(
        program("Map<String, Plan>", f"""s.set("a", {untyped('"Paid"')})""", PLAN)
    ),
    "marked-record-in-untyped-slot": without_edition(
        program("Map", 's.set("a", P { x: 1 })', POINT)
    ),
    "marked-record": without_edition(STORES_POINT),
    "marked-record-2027": in_2027(STORES_POINT),
    "extra-field": without_edition(
        program("Map<String, P>", 'let v: Any = map("x", 1, "y", 2)  s.set("a", v)', POINT)
    ),
    "mistyped-field": without_edition(rows_with("Int", "1", '"one"')),
    "int-keys": without_edition(program("Map<Int, String>", 's.set(10, "a")  s.set(2, "b")')),
    "padded-int-key": without_edition(
        program("Map<Int, String>", f"""s.set({untyped('"007"')}, "a")  s.set(2, "b")""")
    ),
    "hidden-key": without_edition(HIDES_ROW),
    "hidden-key-2027": in_2027(HIDES_ROW),
    "hidden-key-of-a-client": without_edition(
        program("Map<String, Int>", 's.set(lowercase("_" + "_N"), 5)  s.set("a", 1)')
    ),
    "log-of-a-map": without_edition(
        program("Map<String, String>", 's.append("x")  s.set("a", "y")')
    ),
    "keys-of-a-list": without_edition(program("List<String>", 's.append("x")  s.set("a", "y")')),
    "states": without_edition(PAYS_TWICE),
    "states-2027": in_2027(PAYS_TWICE),
    "abandoned-slot": without_edition(
        program("Map<String, Int>", 's.set("a", 1)').replace(" s", " former"),
        program("Map<String, Int>", "s.len"),
    ),
    "valid-dates": in_2027(rows_with("Date", '"2024-02-29"', '"2024-03-01"')),
    "invalid-date": in_2027(rows_with("Date", '"2024-02-29"', '"tomorrow"')),
    "valid-inner-keys": in_2027(
        program(
            "Map<String, Row>",
            'let x: Any = map("1", 1)  s.set("a", { x })',
            "cell type Row { x: Map<Int, Int> }",
        )
    ),
    "invalid-inner-key": in_2027(
        program(
            "Map<String, Row>",
            'let x: Any = map("x", 1)  s.set("a", { x })',
            "cell type Row { x: Map<Int, Int> }",
        )
    ),
    "valid-int-key": in_2027(keyed_by("Int", '"7"')),
    "invalid-int-key": in_2027(keyed_by("Int", '"07"')),
    "valid-variant-key": in_2027(keyed_by("Plan", '"Paid"')),
    "invalid-variant-key": in_2027(keyed_by("Plan", '"paid"')),
    "omitted-optional-fields": in_2027(
        program(
            "Map<Int, Seat>",
            's.set(1, { at: { geo: { lat: 1 }, city: "B" } })',
            ADDRESSES,
            properties="persistent, unique(at)",
        )
    ),
}


def unpack(name, folder):
    """Copy the data directory of a writer to `folder`, and return that."""
    folder.mkdir(parents=True, exist_ok=True)
    with tarfile.open(ARCHIVE) as archive:
        for member in archive:
            if member.isfile() and Path(member.name).parent.name == name:
                (folder / Path(member.name).name).write_bytes(archive.extractfile(member).read())
    assert (folder / "soma.db").exists(), f"{name} is not recorded"
    return folder


def _write(soma, writer, project):
    project.mkdir()
    edition = f'edition = "{writer.edition}"\n' if writer.edition else ""
    (project / "soma.toml").write_text(f'[package]\nname = "app"\n{edition}')
    for source in writer.versions:
        (project / "app.cell").write_text(source)
        subprocess.run([soma, "run", "app.cell"], cwd=project, check=True)


def record(soma):
    """Run each writer with the command `soma`, and replace the archive."""
    with TemporaryDirectory() as scratch:
        data = Path(scratch, "data")
        for name, writer in WRITERS.items():
            _write(soma, writer, Path(scratch, name))
            shutil.copytree(Path(scratch, name, ".soma_data"), data / name)
        owner = ["--owner=0", "--group=0", "--numeric-owner", "--sort=name"]
        subprocess.run(["tar", *owner, "-cJf", ARCHIVE, "-C", data, "."], check=True)


if __name__ == "__main__":
    record(os.environ["SOMA"])
