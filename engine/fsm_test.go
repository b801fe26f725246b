package main

import (
	"bytes"
	"encoding/json"
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

type history struct {
	t     *testing.T
	fsm   *fsm
	index uint64
	term  uint64
}

func (h *history) add(c command) result {
	h.t.Helper()
	data, err := json.Marshal(c)
	if err != nil {
		h.t.Fatal(err)
	}
	h.index++
	return h.fsm.Apply(&raft.Log{Index: h.index, Term: h.term, Data: data}).(result)
}

func begin(t *testing.T) *history { return &history{t: t, fsm: newFSM(), term: 1} }

func number(n uint64) *uint64 { return &n }

func TestARepeatedWriteCountsOnce(t *testing.T) {
	h := begin(t)
	set := command{Op: "set", Key: "a", Client: "c", Number: 1, Done: 1, IfVersion: number(0)}
	first := h.add(set)
	if again := h.add(set); first.Fault != nil || !reflect.DeepEqual(first, again) {
		t.Fatal(first, again)
	}
	h.add(command{Op: "set", Key: "b", Client: "c", Number: 2, Done: 2})
	set.IfVersion = nil
	if late := h.add(set); late.Fault == nil || late.Fault.Code != "over" {
		t.Fatal("a write that was given up took place:", late)
	}
}

func TestAWriteNeedsItsVersion(t *testing.T) {
	h := begin(t)
	h.add(command{Op: "set", Key: "a", Value: []byte("1")})
	refused := h.add(command{Op: "set", Key: "a", IfVersion: number(0)})
	if refused.Fault == nil || refused.Fault.Code != "conflict" || refused.Fault.Number != 1 {
		t.Fatal(refused)
	}
	if h.add(command{Op: "delete", Key: "a", IfVersion: number(1)}).Fault != nil {
		t.Fatal("its version was refused")
	}
	if now := h.fsm.view("a"); now.Version != 0 || h.fsm.size != 0 {
		t.Fatal(now, h.fsm.size)
	}
}

func TestALockIsGrantedInQueueOrder(t *testing.T) {
	h := begin(t)
	for _, id := range []string{"one", "two", "three"} {
		h.add(command{Op: "open", Session: id, Member: id})
		h.add(command{Op: "lock", Lock: "l", Session: id, Ticket: 1})
	}
	_, first := h.fsm.holder("l")
	h.add(command{Op: "unlock", Lock: "l", Session: "two", Ticket: 1}) // gives up waiting
	h.add(command{Op: "end", Session: "one"})
	t3, last := h.fsm.holder("l")
	if t3.Member != "three" || last <= first {
		t.Fatal(t3, first, last)
	}
	old := h.add(command{Op: "set", Key: "a", Lock: "l", Fence: first})
	if old.Fault == nil || old.Fault.Code != "lost" {
		t.Fatal("a smaller fence wrote:", old)
	}
	if h.add(command{Op: "set", Key: "a", Lock: "l", Fence: last}).Fault != nil {
		t.Fatal("the holder was refused")
	}
}

type sinkInMemory struct{ bytes.Buffer }

func (*sinkInMemory) ID() string    { return "" }
func (*sinkInMemory) Cancel() error { return nil }
func (*sinkInMemory) Close() error  { return nil }

func TestASnapshotHoldsEverything(t *testing.T) {
	h := begin(t)
	h.add(command{Op: "open", Session: "s", Member: "m", Life: 8000})
	h.add(command{Op: "lock", Lock: "l", Session: "s", Ticket: 1})
	h.add(command{Op: "set", Key: "a", Value: []byte{0, 255}, Client: "c", Number: 1, Done: 1})
	h.add(command{Op: "set", Key: "a", IfVersion: number(9), Client: "c", Number: 2, Done: 1})
	snapshot, _ := h.fsm.Snapshot()
	h.add(command{Op: "end", Session: "s"}) // must not affect the snapshot
	h.add(command{Op: "set", Key: "b", Client: "c", Number: 3, Done: 3})
	var buffer sinkInMemory
	if err := snapshot.Persist(&buffer); err != nil {
		t.Fatal(err)
	}
	other := newFSM()
	other.table.set("old", &entry{})
	if err := other.Restore(io.NopCloser(&buffer)); err != nil {
		t.Fatal(err)
	}
	if fence := other.locks["l"].Fence; fence != 2 || other.entries.Len() != 1 || other.size != 3 {
		t.Fatal(fence, other.entries, other.size)
	}
	if other.sessions["s"].Life != 8000 || len(other.clients["c"].Results) != 2 {
		t.Fatal(other.sessions, other.clients)
	}
}

func TestATopicIsDroppedWithItsLastWatcher(t *testing.T) {
	h := begin(t)
	end, other := h.fsm.subscribe("key/a"), h.fsm.subscribe("key/a")
	before := h.fsm.changed("key/a")
	h.add(command{Op: "set", Key: "a"})
	<-before
	end()
	if h.fsm.changed("key/a") == before {
		t.Fatal("a change was told twice")
	}
	other()
	if len(h.fsm.topics) != 0 {
		t.Fatal(h.fsm.topics)
	}
}

func TestALeaderForgetsSessionsThatHaveEnded(t *testing.T) {
	now := &leaderState{renewed: map[string]time.Time{}, ending: map[string]bool{}}
	for _, id := range []string{"old", "new"} {
		now.isExpired(id, -1)
		now.isExpired(id, -1)
	}
	now.forgetEnded(map[string]session{"new": {}})
	if len(now.renewed) != 1 || len(now.ending) != 1 || !now.ending["new"] {
		t.Fatal(now.renewed, now.ending)
	}
}

func TestAnEngineThatIsTooOldForTheLogEnds(t *testing.T) {
	for _, c := range []command{{Op: "new"}, {Op: "steps", Steps: []step{{Verb: "new"}}}} {
		if c.check() == nil {
			t.Fatal("a leader would write", c)
		}
		func() {
			defer func() {
				if text, ended := recover().(*rpcError); !ended || text.Code != "unknown" {
					t.Fatal(c, "was passed over:", text)
				}
			}()
			begin(t).add(c)
		}()
	}
}
