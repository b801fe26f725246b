"""The differences from Consul that we accept, with their reasons. Programs may rely on them.

`--report NAME` makes a run treat one of them as a failure, which shows an example of it.
"""

from enum import Enum, unique


@unique
class Accepted(Enum):
    # Steps that are not generated.
    FIRST_STATUS = "after a restart, Consul has forgotten the Status that a TTL check began with"
    MOVED_CHECK = "we refuse a CheckID of the node or of another service, which would lose it"
    RENAMED_INTENTION = "an intention's ID comes from its names, so we cannot rename it"
    REPLACED_MAINTENANCE = "replace-existing-checks ends a maintenance only in Consul"
    RENAMED_SERVICE = "in Consul, a check that stays shows the former name of its service"
    EVENT_BY_ID = "an event's service filter matches names here, and IDs in Consul"
    NAMELESS_CHECK = "our records need a Name, so an external check without one gets its ID"
    ORPHAN_CHECK = "we accept an external check without its service, which may not have arrived"
    ID_CASE = "service IDs that differ only in letter case are one service in Consul's catalog"
    NODE_CASE = "a write must spell an external node exactly, or renaming A to a would delete it"
    DELETE_MISSING = "deleting a missing key with cas fails here, so only one client succeeds"
    OTHER_CHECK = "a deregistration that names a service and another check removes both here"
    HALF_WEIGHTS = "Weights without Warning has the default of 1 here, and 0 in Consul"
    CHECK_AND_CHECKS = "with both Check and Checks, the generated IDs have another order"

    # Fields that are not compared.
    INDEXES = "each agent counts by itself", "CreateIndex ModifyIndex LTime"
    HASHES = "clients only test them for equality", "ContentHash Hash"
    TAGGED_ADDRESSES = "each side adds other defaults", "TaggedAddresses ServiceTaggedAddresses"
    CHECK_DETAILS = "we do not replicate how a check runs", "Interval Timeout Definition Type"
    OUTPUT = "both sides delay a check's output", "Output"
    LOCK_INDEX = "a plain write resets it in Consul", "LockIndex"
    TRANSACTIONS = (
        "ours have only results, and errors in our words",
        "Index KnownLeader LastContact What",
    )
    INTENTION_TIMES = "we store no times", "CreatedAt UpdatedAt LegacyCreateTime LegacyUpdateTime"
    LEGACY_INTENTIONS = "we have only one kind of intention", "LegacyID LegacyMeta"
    SERVERS = "we have no service `consul`, and no segments", "consul consul-network-segment"

    # Other parts of HTTP responses.
    ERRORS = "errors are in our words, and bad input gets status 400 where Consul says 500"
    EMPTY_FIELDS = "each side omits other empty fields, which clients read alike"
    IDS = "UUIDs are random, our nodes have none, and all our intentions have one"
    ORDER = "only keys and tags have a fixed order; gossip delivers events in any order"
    SESSION_CHECKS = "we also show NodeChecks under its former name, Checks"
    CHECK_TAGS = "in Consul, a check shows the tags that its service had at the check's last write"
    FILTER_CRASH = "Consul drops the connection if a filter reads a local service's absent Proxy"
    KEY_INDEX_RESET = "without Raft, the indexes of keys may go back when the agent restarts"

    # DNS.
    DNS_ADDITIONAL = "we add no TXT records, and none for a service address that is a host name"
    DNS_PTR = "Consul names one owner of an address, and we name all"
    DNS_WEIGHTS = "Consul lists only one of two instances with the same address and port"
    DNS_CNAME = "a name with addresses cannot be a CNAME, but in Consul it is for the other family"
    DNS_SAMPLE = "both sides choose a CNAME, or three records for plain UDP, at random"

    def __init__(self, reason, fields=""):
        self.reason = reason
        self.fields = fields.split()
