package main

import (
	"testing"
	"time"
)

// Applications that hold a lock by renewals, as gossip/consensus/session.py does, and stories of sessions.

const holderLife = 2 * time.Second // short, so that many faults outlast a session

// A holder acts until holderLife after it sent the last request that the group has acknowledged. It
// needs no margin, because all machines have the same clock.
type holder struct {
	process *process
	session string
	until   time.Time
}

func (h *holder) mayAct() bool { return h.process.serving.Load() && time.Now().Before(h.until) }

// renew returns false if the holder has to give up.
func (h *holder) renew() bool {
	p := h.process
	sent := time.Now()
	ok := p.callWithin(time.Until(h.until), "renew", query{Session: h.session}, nil)
	defer p.lock()()
	if ok && h.mayAct() {
		h.until = sent.Add(holderLife)
	}
	return h.mayAct()
}

// checkSoleHolder is called when a holder learns that it has the lock.
func (c *cluster) checkSoleHolder(h *holder) {
	c.trace("%s HOLDS the lock with session %s", h.process.name, h.session)
	defer c.lock()()
	for _, other := range c.holders {
		if h.mayAct() && other.mayAct() {
			c.fail("two holders act at once: %s and %s", other.session, h.session)
		}
	}
	c.holders = append(c.holders, h)
}

// holdLock waits for the lock, and keeps it for a while.
func (p *process) holdLock(goesOn func() bool) {
	const lock = "renewed"
	h := &holder{process: p, session: p.name + p.newValue(), until: time.Now().Add(holderLife)}
	if _, ok := p.write(command{Op: "open", Session: h.session, Member: p.name, Life: holderLife.Milliseconds()}); !ok {
		return
	}
	p.write(command{Op: "lock", Lock: lock, Session: h.session, Ticket: 1})
	var turn lockStatus
	for isQueued := true; isQueued && turn.Fence == 0 && goesOn() && h.renew(); {
		isQueued = p.call("turn", query{Lock: lock, Session: h.session, Ticket: 1, Wait: 0.4}, &turn)
	}
	if turn.Fence != 0 {
		p.checkSoleHolder(h)
		for end := time.Now().Add(p.noise.upTo(20 * time.Second)); time.Now().Before(end) && goesOn() && h.renew(); {
			time.Sleep(holderLife / 4)
		}
	}
	if p.noise.chance(0.7) { // otherwise the session expires
		p.locked(func() { h.until = time.Now() })
		p.write(command{Op: "end", Session: h.session})
	}
}

const sessionLife = 8 * time.Second

func (m *machine) openSession() {
	_, ok := m.process().write(command{Op: "open", Session: "s", Life: sessionLife.Milliseconds()})
	m.require("a session", ok)
}

func (m *machine) renewSession() bool { return m.process().call("renew", query{Session: "s"}, nil) }

func TestASessionOutlivesAnElectionAndEndsWithoutRenewals(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		time.Sleep(sessionLife)
		holder := c.followers()[0]
		holder.openSession()
		c.lastLeader().powerOff()
		c.awaitWrite(holder, 10*time.Second)
		for range 3 {
			time.Sleep(sessionLife / 2)
			c.require("a renewal", holder.renewSession())
		}
		time.Sleep(sessionLife + time.Second)
		c.require("an expired session", !holder.renewSession())
	})
}

func TestALeaderThatIsCutOffRenewsNoSession(t *testing.T) {
	story(t, 3, 0, func(c *cluster) {
		leader := c.lastLeader()
		leader.openSession()
		c.holdLinks(time.Hour, func(from, _ *machine) bool { return from == leader })
		c.require("no renewal", !leader.renewSession())
	})
}
