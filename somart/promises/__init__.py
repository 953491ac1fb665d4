"""What the verifier explores and the runtime does: the same pure functions for both."""
