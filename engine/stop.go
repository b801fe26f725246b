package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// How a server stops serving: briefly while it asks other servers about a recovery, and for good if
// another group has replaced its own, or if its data is not the group's. A marker file keeps it
// stopped until an operator deletes that file. Log and snapshots stay as they are.

const (
	stopMarker = "stopped"
	holdMax    = 3 * time.Second // for which requests wait while the server asks others

	reasonInterruptedRestore = "it has the data of an interrupted restore, and the group has continued without that data"
)

type stopRecord struct {
	Group  string `json:"group"` // a marker is void once the folder belongs to another group
	Reason string `json:"reason"`
}

// holds are the questions to other servers for which requests wait.
type holds struct {
	mu   sync.Mutex
	open []context.Context
}

// hold delays requests until `release` is called, for at most holdMax.
func (s *server) hold() (held context.Context, release func()) {
	held, release = context.WithTimeout(s.ctx, holdMax)
	s.holds.mu.Lock()
	defer s.holds.mu.Unlock()
	over := func(each context.Context) bool { return each.Err() != nil }
	s.holds.open = append(slices.DeleteFunc(slices.Clone(s.holds.open), over), held)
	return held, release
}

// mayServe waits for the open holds, and fails if the server has stopped.
func (s *server) mayServe() error {
	s.holds.mu.Lock()
	open := s.holds.open
	s.holds.mu.Unlock()
	for _, held := range open {
		<-held.Done()
	}
	return s.stopped()
}

// stopped returns why the server has stopped, or nil.
func (s *server) stopped() error {
	if why, is := errors.AsType[*rpcError](context.Cause(s.ctx)); is {
		return why
	}
	return nil
}

// stop ends the service for good.
func (s *server) stop(reason string) {
	s.stopOnce.Do(func() {
		s.refuseRequests(reason)
		if r := s.running(); r != nil {
			r.Shutdown()
		}
		s.saveStop(stopRecord{s.identity().Group, reason})
	})
}

func (s *server) refuseRequests(reason string) {
	why := rpcErrorf("folder", "%s has stopped serving keys and locks: %s. To join that group, move "+
		"the folder %s away and restart", s.name, reason, s.storage.path)
	if reason != reasonInterruptedRestore {
		why.Text += ". To undo the stop, shut that group down, delete " + filepath.Join(s.storage.path, stopMarker) + " and restart"
	}
	s.cancel(why)
	s.log.Error(why.Text)
}

// saveStop writes the marker. On a full disk it keeps trying.
func (s *server) saveStop(record stopRecord) {
	data, _ := json.Marshal(record)
	if err := writeDurably(filepath.Join(s.storage.path, stopMarker), data); err != nil {
		s.log.Error("the stop cannot be saved yet, so a restart may undo it", "error", err)
		time.AfterFunc(time.Second, func() { s.saveStop(record) })
	}
}

// restoreStop stops a starting server whose folder has a marker, even a damaged one.
func (s *server) restoreStop() error {
	path, group := filepath.Join(s.storage.path, stopMarker), s.identity().Group
	data, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	record := stopRecord{group, "another group has replaced its own"}
	json.Unmarshal(data, &record)
	if group == "" || record.Group != group {
		return os.Remove(path)
	}
	s.stopOnce.Do(func() { s.refuseRequests(record.Reason) })
	return nil
}

func writeDurably(path string, data []byte) error {
	if err := os.WriteFile(path, data, 0o600); err != nil {
		return err
	}
	for _, name := range []string{path, filepath.Dir(path)} {
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		if err := errors.Join(file.Sync(), file.Close()); err != nil {
			return err
		}
	}
	return nil
}
