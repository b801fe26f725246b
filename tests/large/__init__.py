"""An app of hundreds of real worker processes. See `python -m tests.large --help`."""
