"""Node status and operator actions behind the dashboard and the command line."""
