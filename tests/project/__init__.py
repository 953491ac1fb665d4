"""Tests of the repository: its coding rules, its manual and its test harness."""
