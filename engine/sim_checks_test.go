package main

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/hashicorp/raft"
)

// What must hold in each run of the simulation.

const (
	recoveryMax = 2 * time.Minute
	steadyMin   = 3 * time.Second // without a change of the voters
)

// servers iterates over the engines that serve.
func (c *cluster) servers(yield func(*process, *server) bool) {
	for _, m := range c.machines {
		if p := m.process(); p.serving.Load() && p.app.server.stopped() == nil && !yield(p, p.app.server) {
			return
		}
	}
}

// checkUnique fails if one subject ever has two values.
func (c *cluster) checkUnique(subject string, number uint64, value string) {
	defer c.lock()()
	subject = fmt.Sprint(subject, " ", number)
	if earlier, known := c.facts[subject]; known && earlier != value {
		c.fail("two %s: %s and %s", subject, earlier, value)
	}
	c.facts[subject] = value
}

// checkReplica compares a replica with all others at the same index, which it returns.
func (c *cluster) checkReplica(s *server, checked uint64) uint64 {
	m := s.fsm
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.applied != checked && m.unsnapshotted.entries > 0 { // Restore leaves `applied` as it was
		data, _ := json.Marshal([]any{m.entries.Keys(), m.entries.Values(), m.sessions, m.locks, m.marks})
		c.checkUnique("states at index", m.applied, fmt.Sprint(crc32.ChecksumIEEE(data)))
	}
	return m.applied
}

func (c *cluster) checkHistory() {
	wasRead := map[string]bool{}
	for _, r := range c.history {
		wasRead[r.Value] = wasRead[r.Value] || !r.Write
	}
	// A write that was neither acknowledged nor read proves nothing, and doubles the search.
	c.history = slices.DeleteFunc(c.history, func(r request) bool { return r.Ended == 0 && !wasRead[r.Value] })
	if verdict := linearizable(c.history); verdict != porcupine.Ok {
		c.fail("the history is not linearizable: %s", verdict)
	}
	for version, fence := range c.fenced {
		for _, later := range c.fenced {
			if fence < later && later < version {
				c.fail("a former holder of the lock has written version %d", version)
			}
		}
	}
}

func (c *cluster) endFaults() {
	c.inject(healNetwork)
	for _, m := range c.machines {
		c.locked(func() { m.disk.stalledUntil, m.disk.failsUntil = time.Time{}, time.Time{} })
	}
}

// checkRecovery ends all faults, and requires that the group becomes healthy, and stays so.
func (c *cluster) checkRecovery() {
	c.endFaults()
	began, steady, voters := time.Now(), time.Now(), ""
	for ; c.failure.Load() == nil; time.Sleep(time.Second) {
		if c.replaceRefusedFolders(); c.needsRecovery() {
			return
		}
		problem, before := c.findProblem(), voters
		if voters = c.voters(); problem == "" && voters != before {
			problem = "the votes still move"
		}
		switch {
		case problem == "" && time.Since(steady) > steadyMin:
			return
		case problem != "" && time.Since(began) > recoveryMax:
			c.fail("%s, %v after the last fault", problem, recoveryMax)
		case problem != "":
			steady = time.Now()
		}
	}
}

// replaceRefusedFolders does what the engines' messages ask of an operator.
func (c *cluster) replaceRefusedFolders() {
	for _, m := range c.machines {
		p := m.process()
		hasStopped := p.serving.Load() && p.app.server.stopped() != nil
		isDamaged := m.refusal != nil && strings.Contains(m.refusal.Error(), "is damaged")
		if (hasStopped && c.openRestores == 0) || (isDamaged && !m.disk.isDamaged) {
			c.fail("%s has given up a sound folder", m.name)
		}
		if hasStopped || isDamaged {
			m.replaceDisk()
			m.boot()
		}
	}
}

// needsRecovery recognizes the outages that the manual leaves to `gossip recover`: half of the votes
// are in lost folders, or in one whose demotion a lost leader has not committed.
func (c *cluster) needsRecovery() bool {
	running := map[raft.ServerID]*raft.Raft{}
	for _, s := range c.servers {
		if running[raft.ServerID(s.id)] = s.running(); s.leading() != nil {
			return false
		}
	}
	for _, r := range running {
		if r == nil || len(running) < len(c.machines) {
			continue
		}
		lost, demoted, voters := 0, 0, votersOf(r)
		for _, id := range voters {
			if other, exists := running[id]; !exists {
				lost++
			} else if other != nil && !isVoter(other, string(id)) && other.LastIndex() > r.LastIndex() {
				demoted++
			}
		}
		if lost > 0 && 2*(lost+demoted) >= len(voters) {
			c.trace("NEEDS RECOVERY: of %d voters, %d are lost and %d demoted", len(voters), lost, demoted)
			return true
		}
	}
	return false
}

func (c *cluster) findProblem() string {
	for _, m := range c.machines {
		if p := m.process(); !p.get("x") || !p.get("y") || !p.set("z") {
			return "no service at " + m.name
		}
	}
	leader := c.leadingServer()
	if leader == nil {
		return "no leader"
	}
	r := leader.running()
	committed, healthy := r.CommitIndex(), 0
	time.Sleep(time.Second)
	for _, s := range c.servers {
		if isListed(r, s.id) && s.status().Applied < committed {
			return "a lagging replica at " + s.name
		}
		if isVoter(r, s.id) && s.role != roleClient {
			healthy++
		}
	}
	if healthy < c.expect || healthy < len(votersOf(r)) {
		return "a vote is missing, or is with a client or a lost folder"
	}
	return ""
}

func (c *cluster) leadingServer() *server {
	for p, s := range c.servers {
		if p.machine == c.lastLeader() && s.leading() != nil {
			return s
		}
	}
	return nil
}

// voters returns their names in one word, or "" without a leader.
func (c *cluster) voters() string {
	if leader := c.leadingServer(); leader != nil {
		return strings.Join(leader.state().Voters, "")
	}
	return ""
}
