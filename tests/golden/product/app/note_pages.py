"""Cell NotePages of main.cell."""

from ._note_pages_base import _NotePagesBase


class NotePages(_NotePagesBase):
    """cell NotePages — main.cell"""
