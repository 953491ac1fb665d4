"""Makes workbooks for tests, and a service that reads and writes them."""

import io
import zipfile

import openpyxl

from somart import SomaError
from tests.runtime.imports.import_service import Service

PROGRAM = """
cell type Member { id: Int, postcode: String, joined: Date, fee: Decimal [places(2)] }
cell Shop {
    memory { members: Map<Int, Member> [persistent] }
    on read(file: Bytes, options: Map) { from_csv(file, Member, options) }
    on report(file: Bytes, options: Map) { csv_report(file, Member, options) }
    on stored() { members.values }
}"""
HEADER = ["ID", "Postcode", "Joined", "Fee"]


def workbook(*rows, change=None):
    """Return the file of a sheet with some rows, after `change(sheet)`."""
    book = openpyxl.Workbook()
    for row in rows:
        book.active.append(row)
    if change:
        change(book.active)
    book.save(file := io.BytesIO())
    return file.getvalue()


def rewritten(data, name, rewrite):
    """Return a workbook in which `rewrite` has turned one part into chunks of bytes."""
    file = io.BytesIO()
    with (
        zipfile.ZipFile(io.BytesIO(data)) as old,
        zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as new,
    ):
        for part in old.namelist():
            with new.open(part, "w", force_zip64=part == name) as target:
                content = old.read(part)
                target.writelines(rewrite(content) if part == name else [content])
    return file.getvalue()


def reader(command, folder, suffix):
    """Return a function that gives the members in a file, or raises SomaError for any rejection."""

    def rows_of(data, **options):
        shop, data = Service(PROGRAM), data.encode() if type(data) is str else data
        if command == "from_csv":
            return shop("read", data, options)
        (path := folder / f"members.{suffix}").write_bytes(data)
        if shop.load(path, csv=options)[2]:
            raise SomaError("\n".join(shop.lines))
        return sorted(shop("stored"), key=lambda row: row["id"])

    return rows_of
