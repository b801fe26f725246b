"""The commands of the manual, typed as they stand there, at machines that have its addresses."""
