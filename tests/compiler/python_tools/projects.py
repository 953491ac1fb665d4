"""Writes the projects that Python's tools are tried on."""

MANIFEST = '[package]\nname = "shop"\nentry = "main.cell"\n'


def write_project(folder, files):
    for name, text in {"soma.toml": MANIFEST, **files}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def lines_with(text, marker):
    """Return the numbers of the lines that contain `marker`."""
    return [number for number, line in enumerate(text.split("\n"), 1) if marker in line]
