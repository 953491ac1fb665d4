"""Reading and writing workbooks with six columns, beside the bare openpyxl and XlsxWriter.

Each figure is the CPU time of one call in a new process, and the growth of its peak memory.
Soma's rows are validated as records, and its download goes through the reader of a response.
Requires Linux.
"""

import argparse
import re
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from datetime import date, timedelta
from decimal import Decimal
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory

import openpyxl
import trio
import xlsxwriter

sys.path.append(str(Path(__file__).resolve().parent.parent))

from somart import App
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.values.row_source import row_source
from tests.support.programs import compile_text

PROGRAM = """
cell type Row { id: Int, name: String, town: String, day: Date, amount: Decimal, paid: Bool }
cell Shop {
    on read(file: Bytes) { len(from_csv(file, Row)) }
    on write(rows: Any) { stream_xlsx(rows) }
}"""
NAMES = ("id", "name", "town", "day", "amount", "paid")


def rows_of(count: int) -> Iterator[tuple[int, str, str, date, Decimal, bool]]:
    for n in range(count):
        day = date(2020, 1, 1) + timedelta(n % 3000)
        yield n, f"Customer {n}", f"Town {n % 50}", day, Decimal(n * 37 % 10**6) / 100, n % 3 == 0


def bare_write(path: Path, count: int, is_streamed: bool = True) -> Callable[[], None]:
    rows = list(rows_of(count))

    def write() -> None:
        options = {"constant_memory": is_streamed, "default_date_format": "yyyy-mm-dd"}
        with xlsxwriter.Workbook(path, options) as book:
            sheet = book.add_worksheet()
            sheet.write_row(0, 0, NAMES)
            for number, row in enumerate(rows, 1):
                sheet.write_row(number, 0, row)

    return write


def bare_read(path: Path, count: int) -> Callable[[], None]:
    def read() -> None:
        sheet = openpyxl.load_workbook(path, read_only=True, data_only=True).active
        assert len(list(sheet.values)) == count + 1

    return read


def soma_read(path: Path, count: int) -> Callable[[], None]:
    app = App(compile_text(PROGRAM), StandaloneEngine(None))

    def read() -> None:
        assert trio.run(app.invoke, "Shop", "read", [path.read_bytes()]) == count

    return read


def soma_write(path: Path, count: int) -> Callable[[], None]:
    app = App(compile_text(PROGRAM), StandaloneEngine(None))
    rows = [dict(zip(NAMES, row, strict=True)) | {"day": str(row[3])} for row in rows_of(count)]
    source = row_source(trio.run(app.invoke, "Shop", "write", [rows])["_body"])

    async def download() -> None:
        read = source.open(source.conversions)
        with path.open("wb") as file:
            while chunk := await read():
                file.write(chunk)

    return lambda: trio.run(download)


def peak_megabytes() -> float:
    return int(re.search(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[1]) / 1024


def measured(prepare: Callable[[Path, int], Callable[[], None]], path: Path, count: int) -> tuple:
    work = prepare(path, count)
    Path("/proc/self/clear_refs").write_text("5")  # resets the peak
    memory, start = peak_megabytes(), time.process_time()
    work()
    return time.process_time() - start, peak_megabytes() - memory


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", type=int, nargs="*", default=[20_000, 200_000])
    print("| Rows | Soma, s | Library, s | Ratio | Soma, MB | Library, MB |\n" + "|---" * 6 + "|")
    pool = ProcessPoolExecutor(1, get_context("spawn"), max_tasks_per_child=1)
    with TemporaryDirectory() as folder, pool:
        for count in parser.parse_args().rows:
            saved, output = Path(folder, "saved.xlsx"), Path(folder, "output.xlsx")
            bare_write(saved, count, is_streamed=False)()  # with shared strings, as Excel saves
            tasks = ("Read", saved, soma_read, bare_read), ("Write", output, soma_write, bare_write)
            for task, path, *sides in tasks:
                own, bare = (pool.submit(measured, side, path, count).result() for side in sides)
                times = f"{own[0]:.2f} | {bare[0]:.2f} | {own[0] / bare[0]:.2f}"
                print(f"| {task} {count:,} | {times} | {own[1]:.0f} | {bare[1]:.0f} |", flush=True)


if __name__ == "__main__":
    main()
