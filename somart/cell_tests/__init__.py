"""The runner of test cells and test blocks, for `soma test`."""
