"""Tests of `somac`, from the parser to the command line."""
