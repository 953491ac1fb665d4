"""Tests of what `somart` offers to a program."""
