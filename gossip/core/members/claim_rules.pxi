# claim_rules.pxi: the membership rules: a pure function from a claim and the local state to a
# verdict (protocol §19).
#
# Nothing here has side effects. `judge_claim` gets a claim and the facts about it, finds the one
# matching row of RULES, and returns its verdict. swim/claims.pxi collects the facts and applies the
# verdict. A test covers every possible input.
#
# A claim says that a node is alive, suspect or dead, as of an incarnation. Only the node itself
# raises its incarnation, which orders the claims:
#
#   - An alive claim needs a newer incarnation to win. So only the suspect can clear a suspicion,
#     by refuting it with an incarnation that its accusers have not seen.
#   - Suspect and dead claims win at an equal incarnation, since they must be later than the alive.
#   - No claim turns dead into left, or left into dead: the first of the two is final.
#   - An accusation of this node is refuted, never accepted. The exception is a leaving node, for
#     which the dead claim completes the leave.
#
# A name belongs to the address at which it is alive. If another address claims the name, both
# addresses are checked, because one may belong to an earlier generation (process) of the same node.
# The check is skipped in two cases. The first is a free name: its node has left, or has been dead
# for longer than the reclaim time. The second is that both claims have the same generation: then
# the process has moved, and the newer incarnation wins. A failed member whose leave arrives with
# the claim counts as left; swim/address_change/restart.pxi decides that.
#
# Two things differ from memberlist on purpose.
#
#   - An alive claim with incarnation 0 about an unknown node is ignored. memberlist would add the
#     node as dead at incarnation 0, then reject the claim, and keep the dead row without an event.
#   - A name that waits for accept_member, or was refused by it, is not a member. Every claim about
#     such a name is ignored until accept_member accepts it.

cdef enum Claim:
    CLAIM_ALIVE
    CLAIM_SUSPECT
    CLAIM_DEAD
    CLAIMS

cdef enum Verdict:
    VERDICT_IGNORE = 0
    VERDICT_ACCEPT              # add or update the member, end its suspicion, regossip
    VERDICT_LEARN               # known claim, but store its generation or capabilities
    VERDICT_REPLACE             # accept a new generation; the previous one has failed
    VERDICT_RECLAIM             # accept at a new address; the incarnation may go down
    VERDICT_MOVE                # like RECLAIM, for a member that left; may gossip that first
    VERDICT_ASK                 # two addresses claim one name: check both
    VERDICT_CONFLICT            # two nodes use one name: report it, change nothing
    VERDICT_PART                # gossip that the generation at the stale address has left
    VERDICT_CORRECT             # a stale claim: send the current generation to the sender
    VERDICT_SUSPECT             # mark suspect, store the incarnation, start the timer, regossip
    VERDICT_CONFIRM             # one more accuser; regossip if it counted, incarnation unchanged
    VERDICT_FAIL                # mark dead, end the suspicion, store the incarnation, regossip
    VERDICT_LEAVE               # like FAIL, but announced by the node itself: mark left
    VERDICT_REFUTE              # wrong about this node: gossip alive with a newer incarnation

VERDICT_NAMES = (
    "ignore", "accept", "learn", "replace", "reclaim", "move", "ask", "conflict", "part", "correct",
    "suspect", "confirm", "fail", "leave", "refute",
)

# The facts as bits, in the order of FACTS. Exactly one fact of each line of FACTS is true.
cdef enum:
    ABOUT_ANOTHER = 1 << 0
    ABOUT_SELF = 1 << 1
    ABOUT_LEAVING = 1 << 2      # about this node, which is leaving
    FACT_ALIVE = 1 << 3         # the state in our table; in the order of STATE_
    FACT_UNKNOWN = 1 << 9
    RELATION_OLDER = 1 << 10    # the claim's incarnation against the table's; unknown counts as 0
    RELATION_EQUAL = 1 << 11
    RELATION_NEWER = 1 << 12
    ADDR_HERE = 1 << 13        # the claim has the table's address, or a former one of this node
    ADDR_ELSEWHERE = 1 << 14   # another address, not checked yet
    ADDR_BOTH = 1 << 15        # checked: the name responds at both addresses
    ADDR_MOVED = 1 << 16       # checked: only at the claimed address
    ADDR_GONE = 1 << 17        # checked: not at the claimed address
    GEN_SAME = 1 << 18          # the claim has the generation that is in the table
    GEN_OTHER = 1 << 19
    GEN_UNSURE = 1 << 20        # one of the two generations is unknown
    SAYS_MORE = 1 << 21         # the claim adds a generation or capabilities
    SAYS_NO_MORE = 1 << 22
    NAME_KEPT = 1 << 23
    NAME_FREE = 1 << 24         # the member has been dead for longer than the reclaim time
    CONTENT_SAME = 1 << 25      # meta and versions are those in the table
    CONTENT_OTHER = 1 << 26
    LIFE_FORMER = 1 << 27       # the claim predates the member's move to its present address
    LIFE_PRESENT = 1 << 28
    SAID_BY_ITSELF = 1 << 29    # a dead claim of the node itself
    SAID_BY_OTHERS = 1 << 30

FACTS = (
    ("another", "self", "leaving"),
    ("alive", "suspect", "dead", "left", "pending", "refused", "unknown"),
    ("older", "equal", "newer"),
    ("here", "elsewhere", "both", "moved", "gone"),
    ("same-run", "other-run", "unsure-run"),
    ("more", "no-more"),
    ("kept", "free"),
    ("same-content", "other-content"),
    ("former", "present"),
    ("by-itself", "by-others"),
)

# Each row has a claim, the facts under which the row applies, and the verdict. The facts are
# alternatives within one line of FACTS; a line of which the row names no fact does not matter.
# Exactly one row matches each input, so the order affects only speed: the most frequent rows are
# first.
RULES = (
    ("alive", "another here alive equal no-more", "ignore"),
    ("alive", "another here alive suspect dead left newer same-run unsure-run", "accept"),
    ("alive", "another unknown newer", "accept"),
    ("alive", "another here alive suspect dead left older", "ignore"),
    ("alive", "another here suspect dead left equal", "ignore"),
    ("alive", "another here alive equal more same-run unsure-run", "learn"),
    ("alive", "another here alive equal more other-run", "replace"),
    ("alive", "another here alive suspect dead left newer other-run", "replace"),
    ("alive", "another unknown older equal", "ignore"),
    ("alive", "pending refused", "ignore"),
    # from another address
    ("alive", "another elsewhere left newer", "move"),
    ("alive", "another elsewhere left older equal", "reclaim"),
    ("alive", "another elsewhere alive suspect dead newer same-run", "accept"),
    ("alive", "another elsewhere alive suspect dead older equal same-run", "ignore"),
    ("alive", "another elsewhere dead free other-run unsure-run", "reclaim"),
    ("alive", "another elsewhere dead kept other-run unsure-run former", "correct"),
    ("alive", "another elsewhere dead kept other-run unsure-run present", "ask"),
    ("alive", "another elsewhere alive suspect other-run unsure-run former", "correct"),
    ("alive", "another elsewhere alive suspect other-run unsure-run present", "ask"),
    ("alive", "another both alive suspect dead left", "conflict"),
    ("alive", "another moved alive suspect dead left", "part"),
    ("alive", "another gone alive suspect dead left", "ignore"),
    # about this node
    ("alive", "self here alive suspect older", "ignore"),
    ("alive", "self here alive suspect equal same-content same-run unsure-run", "ignore"),
    ("alive", "self here alive suspect equal same-content other-run", "refute"),
    ("alive", "self here alive suspect equal other-content", "refute"),
    ("alive", "self here alive suspect newer", "refute"),
    ("alive", "self elsewhere alive suspect former", "correct"),
    ("alive", "self elsewhere alive suspect present", "ask"),
    ("alive", "self both alive suspect", "conflict"),
    ("alive", "self gone alive suspect", "part"),
    ("alive", "self moved alive suspect", "ignore"),
    ("alive", "self dead left unknown", "ignore"),
    ("alive", "leaving alive suspect dead left unknown", "ignore"),

    ("suspect", "another alive equal newer present", "suspect"),
    ("suspect", "another suspect equal newer present", "confirm"),
    ("suspect", "another dead left equal newer present", "ignore"),
    ("suspect", "another alive suspect dead left older present", "ignore"),
    ("suspect", "another alive suspect dead left former", "correct"),
    ("suspect", "self leaving here alive equal newer present", "refute"),
    ("suspect", "self leaving here suspect dead left equal newer present", "ignore"),
    ("suspect", "self leaving here alive suspect dead left older present", "ignore"),
    ("suspect", "self leaving here alive suspect dead left former", "correct"),
    ("suspect", "self elsewhere both moved gone alive suspect dead left former", "correct"),
    ("suspect", "self elsewhere both moved gone alive suspect dead left present", "ask"),
    ("suspect", "leaving elsewhere both moved gone alive suspect dead left", "ignore"),
    ("suspect", "pending refused unknown", "ignore"),

    ("dead", "another leaving alive suspect equal newer by-others", "fail"),
    ("dead", "another leaving alive suspect equal newer by-itself", "leave"),
    ("dead", "self alive suspect equal newer", "refute"),
    ("dead", "dead left equal newer", "ignore"),
    ("dead", "alive suspect dead left older", "ignore"),
    ("dead", "pending refused unknown", "ignore"),
)

cdef enum:
    RULES_CAP = 64

cdef struct rule_t:
    uint32_t forbids            # facts that rule this row out
    uint8_t verdict

cdef rule_t[RULES_CAP] _rules
cdef int[CLAIMS] _first_rule    # of each claim


def _read_rules():
    """Compiles RULES to bit masks of forbidden facts. If a row names some facts of a line of FACTS,
    the other facts of that line are forbidden."""
    claims = ("alive", "suspect", "dead")
    bits = {fact: 1 << at for at, fact in enumerate(fact for line in FACTS for fact in line)}
    assert len(bits) == 31 and len(VERDICT_NAMES) == VERDICT_REFUTE + 1
    assert len(RULES) <= RULES_CAP and [*RULES] == sorted(RULES, key=lambda x: claims.index(x[0]))
    for at, (claim, facts, verdict) in enumerate(RULES):
        wanted = set(facts.split())
        assert wanted <= bits.keys()
        _rules[at].verdict = VERDICT_NAMES.index(verdict)
        _rules[at].forbids = sum(
            bits[fact] for line in FACTS if wanted & set(line) for fact in set(line) - wanted)
    for at in range(CLAIMS):
        _first_rule[at] = [rule[0] for rule in RULES].index(claims[at])


_read_rules()


cdef inline int judge_claim(uint8_t claim, uint32_t facts) noexcept nogil:
    """The verdict on a claim."""
    cdef const rule_t* rule = &_rules[_first_rule[claim]]
    while facts & rule.forbids:
        rule += 1
    return rule.verdict


cdef inline uint32_t fact_of_state(uint8_t state) noexcept nogil:
    return <uint32_t>FACT_ALIVE << state


# --- incarnations and generations ---

cdef inline bint is_newer(uint32_t incarnation, uint32_t other) noexcept nogil:
    return incarnation > other


cdef inline bint is_older(uint32_t incarnation, uint32_t other) noexcept nogil:
    return incarnation < other


cdef inline uint32_t relation_of(uint32_t claimed, uint32_t known) noexcept nogil:
    if claimed < known:
        return RELATION_OLDER
    return RELATION_EQUAL if claimed == known else RELATION_NEWER


cpdef bint is_old_news(uint32_t relation, bint more) noexcept nogil:
    """Whether an alive claim from the member's known address can be ignored, whatever the member's
    state. `more`: the claim adds a generation or capabilities."""
    return relation == RELATION_OLDER or (relation == RELATION_EQUAL and not more)


cdef inline bint is_other_generation(uint32_t run, uint32_t other) noexcept nogil:
    """Whether both generations are known and differ."""
    return run != 0 and other != 0 and run != other


cdef inline bint is_same_generation(uint32_t run, uint32_t other) noexcept nogil:
    """Whether both generations are known and equal."""
    return run != 0 and run == other


cdef inline bint is_new_generation(uint32_t run, uint32_t before) noexcept nogil:
    """Whether the generation has changed, or has just become known."""
    return run != before


cdef inline uint32_t gen_relation(uint32_t run, uint32_t other) noexcept nogil:
    if run == 0 or other == 0:
        return GEN_UNSURE
    return GEN_SAME if run == other else GEN_OTHER


cdef inline bint counts_from_clock(uint32_t incarnation) noexcept nogil:
    """Whether a member's incarnations start from its wall clock, as ours do. Those of the Go
    library start at 1."""
    return incarnation >= <uint32_t>INCARNATION_STEP_NOTED


cdef inline bint is_far_ahead(uint32_t incarnation, uint32_t own) noexcept nogil:
    """Whether a claim about this node is further ahead than clock skew can explain."""
    return incarnation > own and incarnation - own > <uint32_t>INCARNATION_STEP_NOTED


cdef inline bint is_soon_after(uint32_t incarnation, uint32_t former) noexcept nogil:
    """Whether `incarnation` is so close to `former` that both probably belong to the same process.
    A restart would raise the incarnation much more."""
    return incarnation - former < <uint32_t>RESTART_STEP
