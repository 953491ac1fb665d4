"""Opens recorded data with a program of today, whose soma.toml may confirm the upgrade."""

from contextlib import contextmanager
from dataclasses import replace

from somart import StandaloneEngine
from somart.core.schema.start import check_schema_blocking
from tests.support.programs import compile_text

CONFIRMATION = '[package]\nedition = "2028"\n'
REFUSAL = r'`soma fix` of Soma 0\.8\.0, and confirm that with `edition = "2028"`'


@contextmanager
def started(folder, source, is_confirmed=True):
    """Yield the app after the check of its start. `app.warnings` has what that has logged."""
    spec = replace(compile_text(source), states_edition=is_confirmed)
    with spec.app_class(spec, StandaloneEngine(folder)) as app:
        app.warnings = []
        check_schema_blocking(app, app.warnings.append)
        yield app


def files_of(folder):
    """Return the contents of all files in a folder."""
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}
