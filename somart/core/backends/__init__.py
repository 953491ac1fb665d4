"""Storage backends: where committed state is stored."""
