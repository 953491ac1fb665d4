"""The rules for older programs only: where the latest edition would change their meaning."""
