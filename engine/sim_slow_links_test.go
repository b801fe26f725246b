package main

import (
	"testing"
	"time"
)

// Stories of long and slow links, and of dead connections, which must not pass for slow ones.

func (c *cluster) addClient() *machine {
	m := c.addMachine()
	m.role = roleClient
	m.boot()
	c.awaitWrite(m, 20*time.Second)
	return m
}

// silenceConnections lets no more responses arrive on the connections that a machine has dialed so far.
func (m *machine) silenceConnections() {
	defer m.lock()()
	for _, conn := range m.latest.conns {
		if conn.dialed {
			conn.inbox = []segment{{due: time.Now().Add(time.Hour)}}
		}
	}
}

func TestANewReplicaGetsLargeEntriesOverASlowLink(t *testing.T) {
	story(t, 1, 0, func(c *cluster) {
		for range 8 {
			c.require("a large write", c.lastLeader().process().setLarge(200_000))
		}
		c.slowLinks(100*time.Millisecond, 0.6) // the entries take 28 s
		spare := c.addMachine()
		spare.boot()
		c.await("a current replica", 40*time.Second, spare.isCurrent)
	})
}

func TestAStoppingVoterWaitsWhileTheCopyProgressesAndPollsTimeOut(t *testing.T) {
	story(t, 1, 0, func(c *cluster) {
		voter := c.lastLeader()
		for range 8 {
			c.require("a large write", voter.process().setLarge(200_000))
		}
		c.slowLinks(100*time.Millisecond, 0.6) // the entries take 28 s
		spare := c.addMachine()
		spare.boot()
		c.await("a replica", 20*time.Second, func() bool { return len(voter.server().state().Servers) == 2 })
		time.Sleep(3 * time.Second)
		losePolls := func(share float64) {
			c.changeLinks(func(from, _ *machine, l *link) {
				if from == spare {
					l.late[trafficOther], l.delay = share, 1000*time.Hour
				}
			})
		}
		losePolls(1)
		c.work.Go(func() {
			time.Sleep(18 * time.Second)
			losePolls(0)
		})
		voter.shutDown()
		c.work.Wait()
		c.awaitWrite(spare, 30*time.Second)
	})
}

func TestADistantClientRenewsItsSessionWhileItWritesAndReadsALargeValue(t *testing.T) {
	story(t, 1, 0, func(c *cluster) {
		client := c.addClient()
		c.slowLinks(200*time.Millisecond, 0.6) // the value takes 9 s
		client.openSession()
		c.work.Go(func() {
			for range 20 {
				time.Sleep(time.Second)
				c.require("a renewal", client.renewSession())
			}
		})
		c.require("the write", client.process().setLarge(valueMax))
		c.require("the read", client.process().get(largeKey))
		c.work.Wait()
	})
}

func TestALargeWriteThatIsSlowToReplicateIsAcknowledgedAndAppendedOnce(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		c.slowLinks(200*time.Millisecond, 0.8) // each hop takes longer than attemptTimeout
		r := c.lastLeader().server().running()
		before := r.LastIndex()
		c.require("the write", c.followers()[0].process().setLarge(valueMax))
		c.require("one entry", r.LastIndex() == before+1)
	})
}

func TestALargeWriteOutlastsThePollsThatTimeOutBesideIt(t *testing.T) {
	story(t, 1, 0, func(c *cluster) {
		client := c.addClient()
		c.slowLinks(200*time.Millisecond, 0.6)
		time.AfterFunc(2*time.Second, func() {
			c.holdLinks(3*time.Second, func(_, to *machine) bool { return to == client })
		})
		began := time.Now()
		c.require("a write in one attempt", client.process().setLarge(valueMax) && time.Since(began) < 11*time.Second)
	})
}

func TestSmallRequestsDoNotKeepADeadConnectionOpen(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		p := c.followers()[0].process()
		c.require("a large write", p.setLarge(valueMax))
		p.silenceConnections()
		for i := range 10 {
			time.AfterFunc(time.Duration(i)*time.Second, func() { p.get("x") })
		}
		c.require("a second attempt", p.callWithin(attemptTimeout+time.Second, "get", query{Key: "x"}, nil))
	})
}

func TestAWatchLeavesADeadConnectionWhenAPollTimesOut(t *testing.T) {
	story(t, 1, 0, func(c *cluster) {
		client := c.addClient()
		found, _ := client.process().read("x")
		client.silenceConnections()
		c.awaitWrite(c.lastLeader(), 0)
		c.require("the change", client.process().call("watch", query{Key: "x", After: found.Version, Wait: 20}, nil))
	})
}

func TestALeaderOutlastsLateHeartbeatsButStepsDownWhenItIsCutOff(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		leader := c.lastLeader()
		isFromLeader := func(from, _ *machine) bool { return from == leader }
		for range 5 {
			c.holdLinks(700*time.Millisecond, isFromLeader)
			time.Sleep(3 * time.Second)
		}
		c.requireLogged("election won", 1)
		c.holdLinks(time.Hour, isFromLeader)
		time.Sleep(1100 * time.Millisecond)
		c.require("a former leader", leader.server().leading() == nil)
	})
}

func TestDistantVotersFollowFiveHundredWritesASecond(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		c.slowLinks(200*time.Millisecond, 100)
		p := c.lastLeader().process()
		for range 2000 {
			c.work.Go(func() {
				c.require("a write within a second", p.callWithin(time.Second, "write", command{Op: "set", Key: "load"}, nil))
			})
			time.Sleep(2 * time.Millisecond)
		}
		c.work.Wait()
	})
}

func TestAnIdleConnectionOfRaftStaysOpen(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		c.lastLeader().transferTo(c.followers()[0]) // the former leader keeps its connections for the next election
		time.Sleep(3 * raftTimeout)
		c.requireLogged("failed to decode incoming command", 0)
	})
}

func TestLargeWritesThatOnlyFillTheSendBufferDoNotKeepADeadConnectionOpen(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		p := c.followers()[0].process()
		c.require("a write", p.set("x"))
		p.silenceConnections()
		for i := range 4 {
			time.AfterFunc(time.Duration(i)*time.Second, func() { p.setLarge(chunkBytes) })
		}
		c.require("a second attempt", p.callWithin(attemptTimeout+time.Second, "get", query{Key: "x"}, nil))
	})
}

func TestRequestsWithShortTimeoutsLeaveAConnectionThatDiedDuringALargeWrite(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		holder := c.followers()[0]
		p := holder.process()
		holder.openSession()
		c.require("a renewal", holder.renewSession())
		c.slowLinks(20*time.Millisecond, 1)
		holder.silenceConnections()
		c.work.Go(func() { p.callWithin(2*attemptTimeout, "renew", query{Session: "s"}, nil) })
		p.callWithin(time.Second, "write", command{Op: "set", Key: "load", Value: make([]byte, 100_000)}, nil)
		c.await("a read", 2*attemptTimeout, func() bool { return p.callWithin(time.Second, "get", query{Key: "x"}, nil) })
		c.work.Wait()
	})
}

func TestARenewalLeavesADeadConnectionWhenAReadTimesOut(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		holder := c.followers()[0]
		holder.openSession()
		c.require("a renewal", holder.renewSession())
		holder.silenceConnections()
		c.require("a read", holder.process().callWithin(2*attemptTimeout, "get", query{Key: "x"}, nil))
		began := time.Now()
		holder.renewSession()
		c.require("a prompt response", time.Since(began) < time.Second)
	})
}

func TestAClientOpensItsSecondConnectionOnALinkThatHasBecomeSlow(t *testing.T) {
	story(t, 1, 0, func(c *cluster) {
		client := c.addMachine()
		client.role = roleClient
		client.boot()
		time.Sleep(10 * time.Second)
		c.slowLinks(1200*time.Millisecond, 100) // the greeting outlasts the wait for a dial
		c.awaitWrite(client, 10*time.Second)
	})
}

func TestAServerThatJoinsWhileItProbesForTheLeaderWarnsOfNoFormerGroup(t *testing.T) {
	story(t, 1, 0, func(c *cluster) {
		c.slowLinks(400*time.Millisecond, 100)
		joiner := c.addMachine()
		joiner.boot()
		time.Sleep(100 * time.Millisecond) // the first probe has begun
		c.require("a join", joiner.server().join(c.lastLeader().server().identity().Group) == nil)
		c.awaitWrite(joiner, 10*time.Second)
		time.Sleep(time.Second)
		c.requireLogged("the former Raft group", 0)
	})
}
