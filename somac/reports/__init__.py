"""Reports about a program: its outline, its query plans and its verdicts."""
