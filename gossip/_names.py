"""The module of each name that `import gossip` offers: a program loads what it uses."""

MODULES = {
    name: f"gossip.{module}"
    for module, names in {
        "_io.handles.pool_keys": "PoolKeys",
        "_io.handles.queries": "Query",
        "_io.handles.state": "Shared State Watch",
        "_io.handles.subscriptions": "Subscription",
        "_serf.coordinates": "Coordinate",
        "_topics.topic": "Topic TopicMessage",
        "config": "AcceptMember Config ConfigFields NameRule Tuning",
        "errors": (
            "ArgumentError BindError ClockError ClosedError ConfigError ForkedError GossipError "
            "JoinError KeyQueryError KeyringError NameLostError NoRoomError QueueFullError "
            "RequestError StateError SwitchedOffError TimeoutExpired UnknownMemberError "
            "UnknownSettingError WrongLoopError WrongTypeError"
        ),
        "events": (
            "Event EventsLost Isolated IsolationEnded LoopLagged MemberFailed MemberJoined "
            "MemberLeft MemberReaped MemberRefuted MembersSnapshot MemberSuspected MemberUpdated "
            "MessageReceived NameConflict PartitionHealed PingCompleted PoolJoined QueryReceived "
            "MemberAnswers MemberSilent StateReceived SuspicionConfirmed UserEvent"
        ),
        "evidence": "Evidence Fact Problem Testimony",
        "keyring": "Keyring",
        "keys": "encode_key generate_key parse_key parse_keys",
        "memberlist": "Memberlist",
        "members": "Address Member Status",
        "node": "Node",
        "node_config": "NodeConfig NodeFields NodeTuning",
        "records": "Record RecordChanged RecordDeleted RecordsSnapshot",
        "reports": "Contact JoinReport KeyReport QueryAck QueryResponse SeedReport Stats",
        "ring": "Ring RingChanged",
    }.items()
    for name in names.split()
}
