package main

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// What each replica remembers about lag, so that an election makes no voter healthy. All times are
// from this engine's monotonic clock.

const lagSampleInterval = 250 * time.Millisecond

// trackOverdueIndex keeps s.overdueIndex at the commit index of at least unhealthyLag ago.
func (s *server) trackOverdueIndex(r *raft.Raft) {
	var commits [unhealthyLag / lagSampleInterval]uint64
	for oldest := 0; s.ctx.Err() == nil; oldest = (oldest + 1) % len(commits) {
		s.overdueIndex.Store(commits[oldest])
		commits[oldest] = r.CommitIndex()
		sleep(s.ctx, lagSampleInterval)
	}
}

// extendFaultReport keeps the leader's last report from expiring before the next leader can repeat it.
func (s *server) extendFaultReport(r *raft.Raft) {
	for term := r.CurrentTerm(); s.ctx.Err() == nil; sleep(s.ctx, lagSampleInterval) {
		formerTerm := term
		term = r.CurrentTerm()
		hearsLeader := s.raftLeader() != "" && time.Since(r.LastContact()) < autopilotInterval
		if term == formerTerm && (hearsLeader || s.leading() != nil) {
			continue
		}
		s.mu.Lock()
		if time.Since(s.faultyTime) < faultyTTL {
			s.faultyTime = time.Now()
		}
		s.mu.Unlock()
	}
}

// isReportedFaulty reports whether the leader's last poll has named a server as faulty.
func (s *server) isReportedFaulty(id raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.faultyTime) < faultyTTL && slices.Contains(s.faulty, id)
}
