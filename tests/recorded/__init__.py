"""What users stored with any release opens today. ci/README.md says how to record a release.

`library.py`, `agents.py` and the apps `shop.py`, `diary.py` and `ledger.py` say what a recording
holds, and write it. Never change a value there, or record a release again with less. For a new
kind of data, add a line to `FIRST_RELEASE` in `recordings.py`.
"""
