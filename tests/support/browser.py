"""The machine's Chromium, for tests of what only a browser does."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, sync_playwright

CHROMIUM = next(filter(None, map(shutil.which, ("chromium", "chromium-browser"))), None)
needs_browser = pytest.mark.skipif(CHROMIUM is None, reason="no `chromium` on this machine")
QUIET = [
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
]
HIDDEN_BUTTONS = """() => [...document.querySelectorAll("main :is(button, .ui-button)")]
    .filter(button => {
        const { left, right, width } = button.getBoundingClientRect();
        const box = (button.closest(".ui-table") ?? document.body).getBoundingClientRect();
        return width > 0 && (left < box.left || right > box.right);
    }).map(button => button.textContent)"""
"""A script that lists the buttons to which one would have to scroll sideways."""


@contextmanager
def opened_browser(
    restores_pages: bool = False, executable: Path | None = None
) -> Iterator[Browser]:
    """A browser without windows, which calls nobody by itself.

    If it `restores_pages`, it keeps its back/forward cache, which Playwright otherwise turns off.
    """
    with sync_playwright() as playwright:
        as_root = os.geteuid() == 0
        opened = playwright.chromium.launch(
            executable_path=executable or CHROMIUM,
            args=QUIET,
            chromium_sandbox=not as_root,
            ignore_default_args=["--disable-back-forward-cache"] if restores_pages else [],
        )
        yield opened
        opened.close()


def sign_in(page: Page, key: str) -> None:
    """Enter an operator's key on a dashboard that is open without one."""
    page.get_by_role("button", name="Sign in to act").click()
    page.get_by_label("API key").fill(key)
    page.get_by_role("button", name="Sign in", exact=True).click()
    page.get_by_role("button", name="Sign out").wait_for()


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """The browser that the tests of a file share. They cannot open another beside it."""
    with opened_browser() as opened:
        yield opened
