"""Reports about a program: its outline, its query plans, and the wording of its verdicts."""
