"""What `soma test` uses to run a program's tests."""

from .runner import CheckOutcome, TestResult, run_tests

__all__ = ["CheckOutcome", "TestResult", "run_tests"]
