package main

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Detects a disk that fails or hangs. The Raft library goes on sending and answering heartbeats
// then, so the server would look healthy.

const (
	// A write may take this many ticks of a second, and one more for each MiB. Unlike a clock, ticks
	// do not count a pause of the whole machine.
	writeTicks = 10
	failureTTL = 30 * time.Second // a leader repeats a failed write more often than this
)

var errDiskHangs = errors.New("the disk does not answer")

type diskHealth struct {
	mu        sync.Mutex
	ticks     int
	deadlines []int // of the writes in progress, in ticks
	failure   error // of the last write
	failed    time.Time
}

// write runs and observes a write of `size` bytes.
func (d *diskHealth) write(size int, write func() error) error {
	d.mu.Lock()
	deadline := d.ticks + writeTicks + size>>20
	d.deadlines = append(d.deadlines, deadline)
	d.mu.Unlock()
	err := write()
	d.mu.Lock()
	defer d.mu.Unlock()
	place := slices.Index(d.deadlines, deadline)
	d.deadlines = slices.Delete(d.deadlines, place, place+1)
	d.failure, d.failed = err, time.Now()
	return err
}

func (d *diskHealth) tick() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ticks++
}

// problem returns why this server cannot write, or nil.
func (d *diskHealth) problem() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case len(d.deadlines) > 0 && slices.Min(d.deadlines) < d.ticks:
		return errDiskHangs
	case time.Since(d.failed) < failureTTL:
		return d.failure
	}
	return nil
}

// monitorDisk logs a failing disk. A leader whose disk hangs exits if the other voters can elect a
// successor, because its heartbeats prevent that election, and its main loop cannot step down.
func (s *server) monitorDisk(r *raft.Raft) {
	for wasFailing := false; s.ctx.Err() == nil; {
		began := time.Now()
		sleep(s.ctx, time.Second)
		s.disk.tick()
		problem := s.disk.problem()
		if problem != nil && !wasFailing {
			s.log.Error("the Raft folder cannot be written: check its disk", "folder", s.storage.path, "error", problem)
		}
		wasFailing = problem != nil
		if problem == errDiskHangs && r.State() == raft.Leader && s.othersCanElect(r, began) {
			// The kernel keeps the sockets and pipes of a process open until its last write returns.
			s.network.listener.Close()
			sleep(s.ctx, stateInterval) // for the log line to reach the application
			s.system.exit(fmt.Errorf("the disk of %s does not answer, so another voter must lead", s.storage.path))
		}
	}
}

func (s *server) othersCanElect(r *raft.Raft, since time.Time) bool {
	voters := votersOf(r)
	if own := slices.Index(voters, raft.ServerID(s.id)); own >= 0 {
		voters[own] = "" // counts as a voter that does not answer
	}
	enough, _ := s.transport.majorityAcked(voters, r.CurrentTerm(), since)
	return enough
}
