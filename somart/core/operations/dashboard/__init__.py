"""The dashboard under `/__soma/`."""
