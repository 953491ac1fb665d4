"""The harness that all tests share."""
