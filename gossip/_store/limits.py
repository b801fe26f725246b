"""The limits of the store."""

from typing import Final

ROW_KEY_BYTES_MAX: Final = 2600
"""The longest key together with its space. PostgreSQL indexes at most 2,704 bytes."""

ROW_VALUE_BYTES_MAX: Final = 8 << 20
"""The largest value of a row."""

COMMIT_ROWS: Final = 128
COMMIT_BYTES: Final = 8 << 20
"""A batch takes no further request once it has this many requests, or bytes to write."""

SCAN_ROWS: Final = 256
SCAN_KEYS: Final = 2048
SCAN_BYTES: Final = 1 << 20
"""A page of a scan takes no further row once it has this many rows (keys, if it is read without
values), or bytes."""

SCAN_ALONE_MEMBERS: Final = 3
"""Up to this many owners of a dict each scan its keys by themselves. More owners share a scan."""

SCAN_FETCH_RATE: Final = 1000
"""How often per second all owners together poll a shared scan, unless calls wait for the scan."""

SCAN_STALL_SECONDS: Final = 2.0
SCAN_ATTEMPTS: Final = 3
"""How long a shared scan may make no progress, and how many members a member asks before it scans
by itself. A shared scan waits a quarter of that time for further requests."""

SCAN_SECONDS_PER_OWNER: Final = 0.02
"""With more than 100 owners, the time without progress grows: the scanning member must answer each
owner, and the store should not get a scan from each."""

STORE_SECONDS: Final = 5
"""All waiting requests fail when the store has completed none for this long."""

STORE_OPEN_SECONDS: Final = 30
"""The same while a node starts. It also waits this long for a database that is down, or is a
standby."""

BACKUP_CHECK_SECONDS: Final = 10
"""How long a starting worker may read a backup that is its store, to compare the checksum. Beyond
it: the worker refuses to start, and names `gossip store copy`."""

STORE_RECONNECT_SECONDS: Final = 0.2
"""The pause after a failed attempt to connect."""

STORE_CANCEL_SECONDS: Final = 1
"""How long PostgreSQL has to accept a cancel request, before the connection is shut down."""

STORE_CONNECTIONS_MAX: Final = 3
"""A node's connections to PostgreSQL, with those on which a cancelled statement still runs."""

WAL_BYTES: Final = 16 << 20
"""The size from which SQLite's write-ahead log is copied into the database, and emptied."""
