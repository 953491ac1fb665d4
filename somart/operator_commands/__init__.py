"""The operator's commands, which `soma` and every built package share."""
