"""Pages for people: a program's from its source (`soma doc`), and a site of Markdown files."""
