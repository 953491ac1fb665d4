"""HTML documentation, generated from a program (`soma doc`)."""
