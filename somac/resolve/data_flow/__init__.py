"""What rules and loops read, and which keys are new. Read `rule_reads` first."""
