"""The core of the runtime, which every package has. It reaches a part only through `parts.py`."""
