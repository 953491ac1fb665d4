"""HTML documentation, generated from a program (`soma doc`) or from Markdown files."""
