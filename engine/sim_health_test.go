package main

import (
	"fmt"
	"testing"
	"time"
)

// A group that reports all its voters healthy must survive the loss of any one.

const (
	healthyMin  = 15 * time.Second // longer than unhealthyLag and the polls that notice the lag
	failoverMax = 20 * time.Second
)

// checkFailureTolerance ends all faults, and stops one voter once all have been healthy for healthyMin.
func (c *cluster) checkFailureTolerance() {
	c.endFaults()
	voters := c.awaitHealthyVoters()
	if voters == nil {
		return
	}
	place := int(c.plan.float() * float64(len(voters)))
	lost, writer := voters[place], voters[(place+1)%len(voters)]
	c.trace("ALL HEALTHY, so %s may stop", lost.name)
	pick(c.plan, lost.vanish, lost.powerOff, lost.quit, lost.shutDown)()
	stopped := time.Now()
	c.await("a write after a healthy group lost "+lost.name, failoverMax, func() bool { return writer.process().set("z") })
	c.trace("FAILOVER in %.1f s", time.Since(stopped).Seconds())
	c.endFaults()
	lost.boot()
}

// awaitHealthyVoters returns nil for a group that stays unhealthy, which checkRecovery judges.
func (c *cluster) awaitHealthyVoters() []*machine {
	var since time.Time
	var before string
	for began := time.Now(); time.Since(began) < 3*healthyMin && c.failure.Load() == nil; time.Sleep(time.Second) {
		voters, term := c.healthyVoters()
		now := fmt.Sprint(term, c.voters())
		if len(voters) < 3 || now != before {
			since = time.Now()
		} else if time.Since(since) >= healthyMin {
			return voters
		} else {
			go voters[0].process().set("z") // without writes, no replica is behind
		}
		before = now
	}
	return nil
}

// healthyVoters returns nil unless the leader reports all voters healthy.
func (c *cluster) healthyVoters() (voters []*machine, term uint64) {
	leader := c.leadingServer()
	if leader == nil {
		return nil, 0
	}
	now := leader.state()
	for _, each := range now.Servers {
		if each.Voter && !each.Healthy {
			return nil, 0
		}
		for _, m := range c.machines {
			if each.Voter && each.Name == m.name {
				voters = append(voters, m)
			}
		}
	}
	return voters, now.Term
}

func (c *cluster) requireHealthyExcept(name string) {
	for _, s := range c.servers {
		for _, each := range s.state().Servers {
			c.require("the true health of "+each.Name+" at "+s.name, each.Healthy == (each.Name != name))
		}
	}
}

func TestAVoterWithoutEntriesIsNotHealthyButKeepsItsVote(t *testing.T) {
	story(t, 3, 1, func(c *cluster) {
		leader, behind := c.lastLeader(), c.followers()[0]
		stallDisk(behind, time.Hour) // for 8 s
		for range 15 {
			c.awaitWrite(leader, 0)
			time.Sleep(time.Second)
			c.requireHealthyExcept("")
		}
		c.locked(func() {
			l := &c.links[leader.index][behind.index]
			l.late[trafficEntries] = 1
			l.delay = 1000 * time.Hour
		})
		c.awaitWrite(leader, 0)
		for range 3 {
			time.Sleep(15 * time.Second)
			c.requireHealthyExcept(behind.name)
		}
		c.inject(healNetwork)
		time.Sleep(20 * time.Second)
		c.requireHealthyExcept("")
		c.requireLogged(string(promote), 0)
	})
}

func TestAReplicaIsBehindFromTenSecondsUntilItIsCurrent(t *testing.T) {
	var h serverHealth
	committed := uint64(100) // one entry a second
	for _, step := range []struct {
		lag      uint64
		isBehind bool
	}{{0, false}, {9, false}, {12, true}, {5, true}, {2, false}, {9, false}} {
		for range 40 {
			committed++
			h.status.Applied = max(h.status.Applied, committed-step.lag)
			before := h.isBehind
			h.trackLag(committed, time.Unix(int64(committed), 0))
			if before == step.isBehind && h.isBehind != before {
				t.Fatalf("the health flaps at a lag of %d s", step.lag)
			}
		}
		if h.isBehind != step.isBehind {
			t.Fatalf("behind is %v at a lag of %d s", h.isBehind, step.lag)
		}
	}
}

// withholdEntries lets a machine get heartbeats and polls, but no entries, from any leader.
func (m *machine) withholdEntries() {
	defer m.lock()()
	for from := range m.machines {
		l := &m.links[from][m.index]
		l.late[trafficEntries] = 1
		l.delay = 1000 * time.Hour
	}
}

// requireHealthFor checks a machine's health at each server that has a leader.
func (m *machine) requireHealthFor(period time.Duration, isHealthy bool) {
	for began := time.Now(); time.Since(began) < period; time.Sleep(20 * time.Millisecond) {
		for _, s := range m.servers {
			now := s.state()
			for _, each := range now.Servers {
				if now.Leader != "" && each.Name == m.name && each.Healthy != isHealthy {
					m.fail("after %v, %s reports healthy=%v for %s", time.Since(began), s.name, each.Healthy, m.name)
				}
			}
		}
	}
}

func TestAVoterThatIsFarBehindStaysUnhealthyUnderALeaderThatHasJustRestarted(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		leader, next, behind := c.lastLeader(), c.followers()[0], c.followers()[1]
		behind.withholdEntries()
		c.awaitWrite(leader, 0)
		time.Sleep(time.Minute)
		next.powerOff()
		next.boot()
		time.Sleep(4 * time.Second)
		go leader.transferTo(next)
		behind.requireHealthFor(15*time.Second, false)
		c.require("a new leader", c.lastLeader() == next)
		c.inject(healNetwork)
		time.Sleep(25 * time.Second)
		c.requireHealthyExcept("")
	})
}

func TestAVoterThatIsFarBehindStaysUnhealthyAfterALongElection(t *testing.T) {
	story(t, 5, 0, func(c *cluster) {
		behind := c.followers()[0]
		behind.withholdEntries()
		c.awaitWrite(c.lastLeader(), 0)
		time.Sleep(time.Minute)
		c.lastLeader().powerOff()
		c.holdLinks(2*faultyTTL, func(_, _ *machine) bool { return true })
		behind.requireHealthFor(25*time.Second, false)
		c.awaitWrite(c.lastLeader(), 0)
	})
}

func TestTheTenSecondsOfLagCountFromTheWriteAcrossAnElection(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		leader, next, behind := c.lastLeader(), c.followers()[0], c.followers()[1]
		time.Sleep(time.Minute) // idle time is no lag
		behind.withholdEntries()
		c.awaitWrite(leader, 0)
		time.AfterFunc(7*time.Second, func() { leader.transferTo(next) })
		behind.requireHealthFor(9900*time.Millisecond, true)
		c.require("a new leader", c.lastLeader() == next)
		time.Sleep(3 * time.Second)
		behind.requireHealthFor(10*time.Second, false)
	})
}

func TestAVoterOfAnIdleGroupStaysHealthyThroughAnElection(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		c.slowLinks(200*time.Millisecond, 2)
		leader, voter := c.lastLeader(), c.followers()[0]
		time.AfterFunc(30*time.Second, leader.powerOff)
		voter.requireHealthFor(time.Minute, true)
		c.require("a new leader", c.lastLeader() != leader)
	})
}
