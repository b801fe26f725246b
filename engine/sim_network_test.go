package main

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// The network of the simulation. Like TCP, a connection never reorders, repeats or
// changes its bytes: after a lost message it stays silent, or is reset.

type traffic int

const (
	trafficOther traffic = iota // greetings, requests between engines, and transfers
	trafficHeartbeat
	trafficEntries
	trafficVote
	trafficPreVote
	trafficSnapshot
	trafficKinds
)

// trafficOf classifies a request by the library's first byte.
func trafficOf(data []byte) traffic {
	has := func(text string) bool { return bytes.Contains(data, []byte(text)) }
	switch {
	case !has("ProtocolVersion"):
	case data[0] == 0 && has("Entries\xc0") && has("PrevLogEntry\x00"):
		return trafficHeartbeat
	case data[0] == 0:
		return trafficEntries
	case data[0] == 1:
		return trafficVote
	case data[0] == 2:
		return trafficSnapshot
	case data[0] == 4:
		return trafficPreVote
	}
	return trafficOther
}

// A link is one direction between two machines.
type link struct {
	heldUntil time.Time
	late      [trafficKinds]float64 // the share of messages that are delayed by up to `delay`
	delay     time.Duration
	delayMin  time.Duration // added to that random delay, which may be short
	loss      float64
}

// slowLinks sets the round trip and the rate of all links.
func (c *cluster) slowLinks(roundTrip time.Duration, mbit float64) {
	c.trace("LINKS of %v and %v Mbit/s", roundTrip, mbit)
	defer c.lock()()
	c.distance = roundTrip / 2
	c.rate = int(mbit * 1e6 / 8)
}

// isCut reports whether gossip would give up on this link.
func (l link) isCut() bool { return time.Until(l.heldUntil) > 3*time.Second }

const segmentBytes = 4 << 10 // on a link with a rate

type segment struct {
	data []byte // nil ends the stream
	due  time.Time
}

type simConn struct {
	net.Conn // the engine calls no other methods
	owner    *process
	far      *simConn
	dialed   bool
	kind     traffic // of the last request
	inbox    []segment
	wake     chan struct{}
	deadline time.Time
	closed   bool

	writeDeadline time.Time
}

func (c *simConn) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// send returns when the data will have left the queue of its link.
func (c *simConn) send(data []byte) (sent time.Time) {
	owner := c.owner
	l, due := &owner.links[c.owner.index][c.far.owner.index], time.Now()
	if busy := &owner.busyUntil[owner.index][c.far.owner.index]; owner.rate > 0 {
		due = due.Add(max(0, time.Until(*busy)) + time.Duration(len(data))*time.Second/time.Duration(owner.rate))
		*busy = due
	}
	sent = due
	if l.heldUntil.After(due) {
		due = l.heldUntil
	}
	due = due.Add(owner.distance + owner.noise.upTo(owner.latency))
	if owner.noise.chance(l.late[c.kind]) {
		due = due.Add(l.delayMin + owner.noise.upTo(l.delay))
	}
	if owner.noise.chance(l.loss) {
		data, due = nil, due.Add(pick(owner.noise, 0, 20*time.Second))
	}
	c.far.inbox = append(c.far.inbox, segment{data, due})
	c.far.signal()
	return sent
}

// Write waits for each full segment, so that connections share the rate of their link.
func (c *simConn) Write(data []byte) (written int, err error) {
	size := len(data)
	c.owner.locked(func() {
		if c.dialed {
			c.kind = trafficOf(data)
			c.far.kind = c.kind
		}
		if c.owner.rate > 0 {
			size = segmentBytes
		}
	})
	for part := range slices.Chunk(data, size) {
		sent, err := c.writeSegment(part)
		if err != nil {
			return written, err
		}
		if written += len(part); len(part) == segmentBytes {
			time.Sleep(time.Until(sent))
		}
	}
	return written, nil
}

func (c *simConn) writeSegment(data []byte) (sent time.Time, err error) {
	defer c.owner.lock()()
	switch {
	case c.closed:
		return sent, net.ErrClosed
	case !c.writeDeadline.IsZero() && time.Now().After(c.writeDeadline):
		return sent, os.ErrDeadlineExceeded
	}
	return c.send(bytes.Clone(data)), nil
}

func (c *simConn) Read(into []byte) (int, error) {
	for {
		n, next, err := c.take(into)
		if n > 0 || err != nil {
			return n, err
		}
		var timeout <-chan time.Time
		if !next.IsZero() {
			timeout = time.After(time.Until(next))
		}
		select {
		case <-c.wake:
		case <-timeout:
		}
	}
}

// take returns the bytes that have arrived, or when to look again.
func (c *simConn) take(into []byte) (n int, next time.Time, err error) {
	defer c.owner.lock()()
	now, next := time.Now(), c.deadline
	switch {
	case c.closed:
		err = net.ErrClosed
	case !next.IsZero() && !now.Before(next):
		err = os.ErrDeadlineExceeded
	case len(c.inbox) == 0:
	case c.inbox[0].due.After(now):
		if next.IsZero() || c.inbox[0].due.Before(next) {
			next = c.inbox[0].due
		}
	case c.inbox[0].data == nil:
		err = io.EOF
	default:
		n = copy(into, c.inbox[0].data)
		if c.inbox[0].data = c.inbox[0].data[n:]; len(c.inbox[0].data) == 0 {
			c.inbox = c.inbox[1:]
		}
	}
	return n, next, err
}

func (c *simConn) Close() error {
	defer c.owner.lock()()
	c.closeLocked()
	return nil
}

func (c *simConn) closeLocked() {
	if !c.closed {
		c.closed, c.inbox = true, nil
		c.send(nil)
		c.signal()
	}
}

func (c *simConn) SetReadDeadline(at time.Time) error {
	defer c.owner.lock()()
	c.deadline = at
	return nil
}

func (c *simConn) SetWriteDeadline(at time.Time) error {
	defer c.owner.lock()()
	c.writeDeadline = at
	return nil
}

func (c *simConn) SetDeadline(at time.Time) error {
	c.SetWriteDeadline(at)
	return c.SetReadDeadline(at)
}

func (c *simConn) RemoteAddr() net.Addr { return &net.TCPAddr{} }

// releaseLateResponses is called when Raft changes its state, which is when they do most harm.
func (p *process) releaseLateResponses() {
	defer p.lock()()
	for _, conn := range p.conns {
		if conn.dialed && len(conn.inbox) > 0 && p.noise.chance(0.5) {
			conn.inbox[0].due = time.Now().Add(p.noise.upTo(p.latency))
			conn.signal()
		}
	}
}

func (p *process) dial(address string, _ time.Duration) (net.Conn, error) {
	time.Sleep(p.noise.upTo(p.latency)) // a retry without any wait would stop the clock
	defer p.lock()()
	to := p.machines[netip.MustParseAddrPort(address).Addr().As4()[3]].latest
	if p.ctx.Err() != nil || to.ctx.Err() != nil || len(to.backlog) == cap(to.backlog) {
		return nil, syscall.ECONNREFUSED
	}
	near := &simConn{owner: p, wake: make(chan struct{}, 1), dialed: true}
	near.far = &simConn{owner: to, wake: make(chan struct{}, 1), far: near}
	p.conns, to.conns = append(p.conns, near), append(to.conns, near.far)
	to.backlog <- near.far
	return near, nil
}

type simListener struct{ p *process }

func (p *process) listen(string, int) (net.Listener, error) { return simListener{p}, nil }

func (l simListener) Addr() net.Addr { return &net.TCPAddr{Port: 1} }
func (l simListener) Close() error   { return nil }

func (l simListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.p.backlog:
		return conn, nil
	case <-l.p.ctx.Done():
		return nil, net.ErrClosed
	}
}
