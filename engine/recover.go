package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// When most voters are lost for good, nobody can lead. Then one server that is left can be made a new
// group with all that its folder holds. It gets another id: lost servers that come back all the same
// are refused, and cannot vote against it.

// What a folder holds, for whoever decides which one to go on with.
type remains struct {
	Group  string    `json:"group"`
	Voters int       `json:"voters"`
	Index  uint64    `json:"index"`
	Term   uint64    `json:"term"`
	Newest time.Time `json:"newest"` // when the last entry was written, if that is known

	logged uint64 // entries after the newest snapshot
}

// look reads a folder that no engine uses. With `really` it makes a group of it, whose fencing tokens
// are higher by the margin.
func look(path string, really bool, margin uint64) (found remains, err error) {
	if err := hasLog(path); err != nil {
		return found, err
	}
	f, err := openFolder(path)
	if err != nil {
		return found, err
	}
	defer f.store.Close()
	who, err := f.storedIdentity()
	if err != nil {
		return found, err
	}
	if who.Group == "" {
		return found, fmt.Errorf("folder %s belongs to no group", path)
	}
	log := hclog.NewNullLogger()
	snapshots, err := f.snapshots(log)
	if err != nil {
		return found, err
	}
	settings := raft.DefaultConfig()
	settings.LocalID, settings.Logger = raft.ServerID(who.ID), log
	_, nowhere := raft.NewInmemTransport(raft.ServerAddress(who.ID))
	saved := newMachine()
	now, err := raft.GetConfiguration(settings, saved, f.store, f.store, snapshots, nowhere)
	if err != nil {
		return found, err
	}
	found.Group = who.Group
	for _, each := range now.Servers {
		if each.Suffrage == raft.Voter {
			found.Voters++
		}
	}
	if err := found.end(f, snapshots); err != nil || !really {
		return found, err
	}
	highest := found.Index
	for _, e := range saved.under("") { // each later entry of the log can add one
		highest = max(highest, e.Locks+found.logged)
	}
	if highest <= math.MaxInt32 && margin > math.MaxInt32-highest {
		return found, fmt.Errorf("fencing tokens have reached %d, and a margin of %d would take them "+
			"past 31 bits: give a smaller --margin; nothing was changed", highest, margin)
	}
	if err := f.keep(identity{ID: who.ID, Group: newID()}); err != nil {
		return found, err
	}
	alone := raft.Configuration{Servers: []raft.Server{
		{ID: raft.ServerID(who.ID), Address: raft.ServerAddress(who.ID)},
	}}
	settings = raft.DefaultConfig()
	settings.LocalID, settings.Logger = raft.ServerID(who.ID), log
	err = raft.RecoverCluster(settings, raisedLocks{newMachine(), margin}, f.store, f.store,
		raisedIndex{snapshots, margin}, nowhere, alone)
	if err != nil {
		return found, err
	}
	if err := os.Remove(filepath.Join(path, copyMark)); !errors.Is(err, os.ErrNotExist) {
		return found, err
	}
	return found, nil
}

// hasLog refuses a folder in which openFolder would begin a new log.
func hasLog(path string) error {
	file, err := os.Stat(filepath.Join(path, "raft.db"))
	if err == nil && file.Size() == 0 {
		return fmt.Errorf("raft.db in folder %s is empty: there is nothing to recover", path)
	}
	if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if below, _ := filepath.Glob(filepath.Join(path, "*", "raft.db")); len(below) > 0 {
		return fmt.Errorf("folder %s has no raft.db: did you mean %s?", path, filepath.Dir(below[0]))
	}
	return fmt.Errorf("folder %s has no raft.db: give the folder of the agent's --raft", path)
}

// A recovery ends in one snapshot. The next two types put the margin into it, so no crash leaves a
// group without the margin, and engines of every release take it over as they take any snapshot.

// raisedIndex lets the log go on at a higher index. The fence of a lead is an index of the log.
type raisedIndex struct {
	raft.SnapshotStore
	margin uint64
}

func (r raisedIndex) Create(version raft.SnapshotVersion, index, term uint64,
	servers raft.Configuration, serversIndex uint64, transport raft.Transport,
) (raft.SnapshotSink, error) {
	return r.SnapshotStore.Create(version, index+r.margin, term, servers, serversIndex, transport)
}

// raisedLocks raises the token of Consul's clients, LockIndex, of each key that was ever locked.
type raisedLocks struct {
	*machine
	margin uint64
}

func (r raisedLocks) Snapshot() (raft.FSMSnapshot, error) {
	for key, e := range maps.Collect(r.under("")) {
		if e.Locks > 0 {
			e.Locks += r.margin
			r.table.set(key, &e)
		}
	}
	return r.machine.Snapshot()
}

// end finds the last entry, in the log or in the newest snapshot.
func (r *remains) end(f *folder, snapshots raft.SnapshotStore) error {
	all, err := snapshots.List()
	if err != nil {
		return err
	}
	if len(all) > 0 {
		r.Index, r.Term = all[0].Index, all[0].Term
	}
	last, err := f.store.LastIndex()
	if err != nil || last <= r.Index {
		return err
	}
	var entry raft.Log
	if err := f.store.GetLog(last, &entry); err != nil {
		return err
	}
	r.logged = entry.Index - r.Index
	r.Index, r.Term, r.Newest = entry.Index, entry.Term, entry.AppendedAt
	return nil
}
