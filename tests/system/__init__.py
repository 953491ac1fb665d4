"""Tests of whole programs, through the compiler and the runtime together."""
