package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// lines returns the sorted lines of a snapshot of m.
func lines(t *testing.T, m *fsm) []string {
	t.Helper()
	var buffer sinkInMemory
	snapshot, _ := m.Snapshot()
	if err := snapshot.Persist(&buffer); err != nil {
		t.Fatal(err)
	}
	all := strings.Split(buffer.String(), "\n")
	slices.Sort(all)
	return all
}

func anyCommand(random *rand.Rand, number uint64) command {
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	key, session := pick("a", "b", "c/d", "c/e"), pick("one", "two", "three")
	c := command{Key: key, Session: session, Value: []byte{byte(random.IntN(2))}}
	if random.IntN(4) > 0 {
		c.Client, c.Number, c.Done = "client", number-uint64(random.IntN(2)), number/2
	}
	c.Op = pick(append(ops, "steps", "steps")...)
	switch c.Op {
	case "open":
		c.Of = &consulSession{Delay: random.Int64N(2), Delete: random.IntN(2) == 0}
		if parent := pick("one", "two", ""); parent != session {
			c.Of.Parent = parent
		}
	case "lock", "unlock":
		c.Lock, c.Ticket = pick("x", "y"), random.Uint64N(3)
	case "free":
		c.Fence = random.Uint64N(number)
	case "steps":
		for range 1 + random.IntN(3) {
			verb := pick(append(verbs, "lock")...)
			c.Steps = append(c.Steps, step{Verb: verb, Key: key, Session: session, Value: c.Value})
		}
	}
	return c
}

// A server restored from a snapshot must apply the rest of the log exactly as the others do.
func TestReplayFromASnapshotIsDeterministic(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 3))
		one, other := begin(t), begin(t)
		for number := range uint64(80) {
			if random.IntN(20) == 0 { // before that, a term without tombstones, as in old logs
				one.elect()
				other.elect()
			}
			c := anyCommand(random, number+1)
			answers := []string{}
			for _, h := range []*history{one, other} {
				data, _ := json.Marshal(h.add(c))
				answers = append(answers, string(data))
			}
			if answers[0] != answers[1] {
				t.Fatalf("seed %d, %v: %s", seed, c, answers)
			}
			if random.IntN(20) == 0 {
				var buffer sinkInMemory
				snapshot, _ := one.fsm.Snapshot()
				snapshot.Persist(&buffer)
				other.fsm = newFSM()
				if err := other.fsm.Restore(io.NopCloser(&buffer)); err != nil {
					t.Fatal(err)
				}
			}
			if text := lines(t, one.fsm); !slices.Equal(text, lines(t, other.fsm)) {
				t.Fatalf("seed %d: %v made a difference:\n%s", seed, c, strings.Join(text, "\n"))
			}
			if size := sizeOf(one.fsm); size != one.fsm.size {
				t.Fatal(fmt.Sprintf("seed %d: %d bytes, not %d", seed, size, one.fsm.size))
			}
		}
	}
}
