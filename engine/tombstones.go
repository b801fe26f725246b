package main

import (
	"encoding/json"
	"math"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
	"github.com/tidwall/btree"
)

// A tombstone keeps the index of a deletion, so that the deletion raises only the indexes of its
// own prefixes. Engines before 0.9.0 give every prefix the index of the last deletion instead. An
// index must never fall, so whenever such an engine may have answered, that last deletion becomes
// the floor of all prefixes.

const tombstonesMax = 10_000

type tombstone struct {
	Key   []byte `json:"key"` // only in snapshots; bytes, because a merge can split a character
	Index uint64 `json:"index"`
	Tree  bool   `json:"tree,omitempty"` // it stands for deleted keys with this prefix
}

type tombstones = btree.Map[string, tombstone]

func (m *fsm) recordDeletion(key string, index uint64) {
	before, _ := m.deleted.Get(key)
	m.deleted.Set(key, tombstone{Index: index, Tree: before.Tree})
	m.marks.Deleted = index
}

// deletionIndex returns the index of the last deletion under a prefix, or a higher one.
func (m *fsm) deletionIndex(prefix string) uint64 {
	index := m.marks.Floor
	for length := range len(prefix) {
		if above, _ := m.deleted.Get(prefix[:length]); above.Tree {
			index = max(index, above.Index)
		}
	}
	m.deleted.Ascend(prefix, func(key string, t tombstone) bool {
		isUnder := strings.HasPrefix(key, prefix)
		if isUnder {
			index = max(index, t.Index)
		}
		return isUnder
	})
	return index
}

// maintainTombstones runs after each command of a term.
func (m *fsm) maintainTombstones(c *command, term uint64) {
	if c.Floor != nil {
		m.marks.Term = term
		m.raiseFloor(min(*c.Floor, m.marks.Deleted))
	} else if term != m.marks.Term { // an older engine leads
		m.raiseFloor(m.marks.Deleted)
	}
	for m.deleted.Len() > tombstonesMax {
		m.mergeTombstones()
	}
}

func (m *fsm) raiseFloor(index uint64) {
	if index <= m.marks.Floor {
		return
	}
	m.marks.Floor = index
	m.deleted.Copy().Scan(func(key string, t tombstone) bool {
		if t.Index <= index {
			m.deleted.Delete(key)
		}
		return true
	})
}

// mergeTombstones at least halves their number. It merges those with the longest common prefixes, so
// a program that deletes many keys affects only the indexes near those keys.
func (m *fsm) mergeTombstones() {
	keys, all := m.deleted.KeyValues()
	common := make([]int, len(keys)-1) // the length that each key shares with the next
	for i := range common {
		for a, b := keys[i], keys[i+1]; common[i] < len(a) && a[common[i]] == b[common[i]]; {
			common[i]++
		}
	}
	length := slices.Sorted(slices.Values(common))[len(common)/2]
	m.deleted = &tombstones{}
	for i := 0; i < len(keys); i++ {
		key, merged := keys[i], all[i]
		for ; i < len(common) && common[i] >= length; i++ {
			key, merged = key[:length], tombstone{Index: max(merged.Index, all[i+1].Index), Tree: true}
		}
		m.deleted.Set(key, merged)
	}
}

func (m *fsm) hasTombstones() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.deleted.Len() > 0
}

// floorCommand does nothing in an older engine: no lock delay has an empty key.
func floorCommand(floor uint64) command { return command{Op: "free", Floor: &floor} }

// firstCommandOf returns the command with which a leader announces that it uses tombstones.
func (m *fsm) firstCommandOf(term uint64) []byte {
	m.mu.RLock()
	defer m.mu.RUnlock()
	floor := m.marks.Floor
	if term != m.marks.Term+1 { // an older engine may have led in between
		floor = math.MaxUint64
	}
	data, _ := json.Marshal(floorCommand(floor))
	return data
}

// raiseIndexFloor is needed while an older engine has a replica, from which it serves stale reads.
func (s *server) raiseIndexFloor(r *raft.Raft) { s.apply(r, floorCommand(math.MaxUint64)) }
