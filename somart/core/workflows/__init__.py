"""The runs of workflows: their owners, jobs, waits and fan-outs (design/workflow-engine.md)."""
