"""What comes in from outside, as the program has declared it."""
