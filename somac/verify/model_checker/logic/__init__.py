"""The CTL model checker, which knows nothing of Soma.

Read `ctl` first, then `kripke`, `model_checker` and `witness_paths`.
"""
