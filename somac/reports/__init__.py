"""Reports about a program: its query plans, its locks, its promises and the code of its pages."""
