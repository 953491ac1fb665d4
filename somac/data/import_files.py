"""Sends the files of an export to the node that imports its rows (design/schemas.md)."""

import re
from collections.abc import Callable
from pathlib import Path

from somart.core.errors import SomaError
from somart.core.validation.codecs import Codecs
from somart.core.validation.declared_types import BytesType, Direction, FileType
from somart.core.values import Value
from somart.core.values.file_references import FileReference
from somart.core.values.value_types import FILE_TYPE
from somart.data_commands.imported_files import EXPORTED_ID, references_in
from somart.data_commands.row_import import ImportRequest, ImportResponse

_DIGEST = "[0-9a-f]{64}"
_DESCRIPTION = re.compile(rf"<([0-9]{{1,18}}) bytes, sha256:({_DIGEST})>")


def usual_directory(export: Path, is_csv: bool) -> Path:
    """Return where an export has its files without `--file-dir`."""
    return export / "files" if is_csv else Path(f"{export}.files")


class _DescribedContent(BytesType):
    """The `content` of a `File` in a cell, which may name a file of the export."""

    def convert(self, value: Value, direction: Direction) -> Value:
        if type(value) is str and (named := _DESCRIPTION.fullmatch(value)):
            return FileReference(EXPORTED_ID, int(named[1]), named[2]).as_value()
        return super().convert(value, direction)


def accept_descriptions(codecs: Codecs) -> None:
    """Let the importer's codecs read `<5 bytes, sha256:…>` where a type has a `File`."""
    for kind in codecs.declared.values():
        if isinstance(kind, FileType):
            kind.fields["content"] = _DescribedContent("Bytes")


class ExportedFiles:
    """The directory of an export's files. A request has at most `part_bytes` of one."""

    def __init__(
        self,
        source: str,
        directory: Path | None,
        send: Callable[[ImportRequest], ImportResponse],
        part_bytes: int,
    ) -> None:
        self._send, self._part_bytes = send, part_bytes
        if directory is None and source and "://" not in source:
            path = Path(source)
            export = path.parent if path.suffix == ".csv" and path.is_file() else path
            directory = usual_directory(export, export.is_dir())
        self._directory = directory

    @property
    def exist(self) -> bool:
        return self._directory is not None and any(self._directory.glob("[0-9a-f]" * 64))

    def problem(self, value: Value) -> str:
        """Return why the files of a row cannot be imported, or ""."""
        for file in references_in(value):
            if (path := self._path(file.digest)) is None or not path.is_file():
                return f"the file '{path or file.digest}' is missing (see --file-dir)"
            if path.stat().st_size != file.size:
                return f"the file '{path}' does not have {file.size} bytes"
        return ""

    def send_for(self, rows: list[str], replaces: bool) -> None:
        """Send the files that the node needs to store some encoded rows. Raises SomaError."""
        if any(FILE_TYPE in row for row in rows):
            self.send_lacking(ImportRequest("files", "", rows, replaces))

    def send_lacking(self, request: ImportRequest) -> None:
        """Send the files that the node lists in its response to a request. Raises SomaError."""
        for digest in self._send(request).lacking:
            if (path := self._path(digest)) is None:
                raise SomaError("the node has named a file that the export does not have")
            with path.open("rb") as file:
                while part := file.read(self._part_bytes):
                    self._send(ImportRequest("content", token=digest, content=part))
            self._send(ImportRequest("content", token=digest))

    def _path(self, digest: str) -> Path | None:
        is_digest = re.fullmatch(_DIGEST, str(digest))  # a cell must not name any other path
        return self._directory / digest if self._directory and is_digest else None
