"""Random arguments and settings of declared types, for the simulator and for `soma verify`."""
