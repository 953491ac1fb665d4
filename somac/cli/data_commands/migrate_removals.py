"""Has `soma migrate --write` ask before it removes what a handwritten job was to copy."""

from collections.abc import Iterator
from functools import cache

from ...data.copying_jobs import copying_jobs, is_backfilled
from ...data.missing_migrations import MissingMigrations
from ...frontend.program import Program
from ...load import load
from .git_revision import checked_out, has_program, revisions_mentioning

_SEARCHED_COMMITS = 10


def ask_about_jobs(missing: MissingMigrations, program: Program, previous: Program | None) -> None:
    """Add a `todo` for each removal whose values a job of an earlier version has read."""
    main = program.source.path

    @cache
    def program_at(revision: str) -> Program | None:
        if not has_program(revision, main):
            return None
        with checked_out(revision, main) as path:
            return load(path).program

    def earlier_programs(word: str) -> Iterator[Program | None]:
        yield previous
        # The job may have been deleted since, in a commit that has changed a line with the name.
        for commit in revisions_mentioning(word, main, _SEARCHED_COMMITS):
            yield program_at(f"{commit}^")

    for file, table, lost in missing.discarded():
        if is_backfilled(program, table, lost.stored):
            continue
        versions = filter(None, earlier_programs(lost.name))
        jobs = (*copying_jobs(version, table, lost.stored) for version in versions)
        if (job := next(jobs, None)) is None:
            continue
        usable = missing.drafts.slots
        alternative = "first let it finish there"
        if table in usable:
            slots = ",".join(usable[name].name for name in job.slots if name in usable)
            alternative = f"make it a backfill with `soma migrate --write --backfill {slots}`"
        condition = f"'{job.name}' has copied the values in every environment and backup"
        file.confirm(f"{lost.text} if {condition}", alternative)
