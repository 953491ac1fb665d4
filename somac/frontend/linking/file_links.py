"""Records how a program's files are linked, so that `soma eval` can link their texts again.

A node has the texts, but not the folders and libraries that decided their imports and names.
"""

from collections.abc import Sequence
from typing import Any

from ..imports import Imports
from ..program import Program
from ..source import Source

Links = Sequence[Sequence[Any]]
"""For each file: the positions of its imports by name, its library, and its unique names."""


def links_of(program: Program) -> Links:
    """Return the links as plain data, in the order of the sources."""
    imports = program.imports
    if not imports.files:
        return ()
    positions = {source: position for position, source in enumerate(program.sources)}
    links = []
    for source in program.sources:
        imported = imports.files.get(source, {})
        by_name = {name: [positions[file] for file in files] for name, files in imported.items()}
        links.append((by_name, imports.libraries.get(source, ""), imports.names.get(source, {})))
    return tuple(links)


def imports_from(links: Links, sources: Sequence[Source]) -> Imports:
    """Return the imports that `links_of` has recorded."""
    imports = Imports()
    for source, (imported, library, names) in zip(sources, links, strict=True):
        imports.files[source] = {
            name: [sources[position] for position in positions]
            for name, positions in imported.items()
        }
        imports.names[source] = names
        if library:
            imports.libraries[source] = library
    return imports
