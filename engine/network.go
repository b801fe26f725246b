package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// One port takes both kinds of connections between engines: Raft's own, and lines on which engines
// ask each other. Each begins with a greeting, so that two groups never exchange an entry.

const (
	greetingTime = 5 * time.Second
	dialTime     = 2 * time.Second // then again: a network that is back answers the next try
	newcomersMax = 64              // connections that have not said who they are
	kindRaft     = "raft"
	kindLine     = "line"
)

type greeting struct {
	Kind  string `json:"kind"`
	ID    string `json:"id"`
	Name  string `json:"name"`
	Group string `json:"group"`
}

type network struct {
	listener net.Listener
	trust    *trust
	founding *founding
	log      raftLogger
	answer   answerer
	raft     chan net.Conn // accepted, for Raft
	ctx      context.Context
	joined   func() // called when a greeting has made this server one of a group

	mu    sync.Mutex
	peers map[string]peer
	lines map[string]*line
}

// know takes over what gossip says. An address is kept when its server is not seen any more. Of
// several members with one id, the one that had it keeps it while it is alive.
func (n *network) know(peers []peer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, p := range n.peers {
		p.Alive = false
		n.peers[id] = p
	}
	before := maps.Clone(n.peers)
	for _, p := range peers {
		if p.ID != n.founding.id && (!n.peers[p.ID].Alive || (p.Alive && p.Name == before[p.ID].Name)) {
			n.peers[p.ID] = p
		}
	}
}

// known gives all that gossip ever showed, by name.
func (n *network) known() []peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.SortedFunc(maps.Values(n.peers), func(a, b peer) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
}

func (n *network) peer(id string) (peer, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p, known := n.peers[id]
	return p, known
}

func (n *network) nameOf(id string) string {
	if id == n.founding.identity().ID {
		return n.founding.name
	}
	if p, known := n.peer(id); known {
		return p.Name
	}
	return id
}

// names puts the names of servers in the place of their ids.
func (n *network) names() *strings.Replacer {
	pairs := []string{n.founding.id, n.founding.name}
	for _, p := range n.known() {
		pairs = append(pairs, p.ID, p.Name)
	}
	return strings.NewReplacer(pairs...)
}

func (n *network) listen() {
	places := make(chan struct{}, newcomersMax)
	for {
		conn, err := n.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			n.log.Warn("no connection can be accepted", "error", err)
			time.Sleep(100 * time.Millisecond) // out of file descriptors, for example
			continue
		}
		select {
		case places <- struct{}{}:
			go func() {
				n.welcome(conn)
				<-places
			}()
		default:
			conn.Close()
		}
	}
}

// welcome lets in who has a key of the pool and is of no other group.
func (n *network) welcome(conn net.Conn) {
	from := conn.RemoteAddr().String()
	host, _, _ := net.SplitHostPort(from)
	conn.SetDeadline(time.Now().Add(greetingTime))
	if settings := n.trust.settings(); settings != nil {
		secure := tls.Server(conn, settings)
		if err := secure.Handshake(); err != nil {
			n.log.Warn("refused a connection", "from", n.whoIsAt(host), "error", err)
			conn.Close()
			return
		}
		conn = secure
	}
	var theirs greeting
	if err := readFrame(conn, &theirs); err != nil {
		n.log.Warn("refused a connection without a greeting", "from", n.whoIsAt(host))
		conn.Close()
		return
	}
	err := n.admit(theirs)
	if err != nil {
		n.log.Warn("refused a server", "name", theirs.Name, "at", host, "error", err)
		writeFrame(conn, asFault(err))
		conn.Close()
		return
	}
	if writeFrame(conn, fault{Code: "welcome"}) != nil {
		conn.Close()
		return
	}
	conn.SetDeadline(time.Time{})
	if theirs.Kind == kindRaft {
		select {
		case n.raft <- conn:
		case <-n.ctx.Done():
			conn.Close()
		}
		return
	}
	go newLine(conn, n.answer).read()
}

func (n *network) admit(theirs greeting) error {
	own := n.founding.identity().Group
	if theirs.Kind == kindRaft {
		if theirs.Group == "" {
			return faultf("unknown", "a server without a group cannot talk Raft")
		}
		if err := n.founding.join(theirs.Group); err != nil {
			return err
		}
		n.joined()
		return nil
	}
	if own != "" && theirs.Group != "" && own != theirs.Group {
		return faultf("other-group", "%s is in group %s and %s in %s: two groups were founded, "+
			"empty the folders of the servers of one of them (after a recovery: of the old group)",
			theirs.Name, theirs.Group, n.founding.name, own)
	}
	return nil
}

func (n *network) whoIsAt(host string) string {
	for _, p := range n.known() {
		if known, _, _ := net.SplitHostPort(p.Address); known == host {
			return p.Name + " at " + host
		}
	}
	return host
}

// dial opens a connection to another engine, and greets it.
func (n *network) dial(kind, id string, timeout time.Duration) (net.Conn, error) {
	to, known := n.peer(id)
	if !known {
		return nil, fmt.Errorf("gossip does not know where server %s is", id)
	}
	return n.dialPeer(kind, to, timeout)
}

func (n *network) dialPeer(kind string, to peer, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", to.Address, min(timeout, dialTime))
	if err != nil {
		return nil, err
	}
	conn.SetDeadline(time.Now().Add(min(timeout, greetingTime)))
	if settings := n.trust.settings(); settings != nil {
		conn = tls.Client(conn, settings)
	}
	own := n.founding.identity()
	err = writeFrame(conn, greeting{Kind: kind, ID: own.ID, Name: n.founding.name, Group: own.Group})
	var theirs fault
	if err == nil {
		err = readFrame(conn, &theirs)
	}
	if err == nil && theirs.Code != "welcome" {
		err = &theirs
	}
	if err != nil {
		conn.Close()
		n.log.Warn("cannot talk to a server", "name", to.Name, "at", to.Address, "error", err)
		return nil, err
	}
	conn.SetDeadline(time.Time{})
	return conn, nil
}

// to gives the line to another engine, and opens one if there is none.
func (n *network) to(id string) (*line, error) {
	n.mu.Lock()
	there := n.lines[id]
	n.mu.Unlock()
	if there != nil && there.ctx.Err() == nil {
		return there, nil
	}
	conn, err := n.dial(kindLine, id, time.Second)
	if err != nil {
		return nil, err
	}
	fresh := newLine(conn, n.answer)
	go fresh.read()
	n.mu.Lock()
	defer n.mu.Unlock()
	if now := n.lines[id]; now != nil && now != there && now.ctx.Err() == nil {
		fresh.close() // somebody else was quicker
		return now, nil
	}
	n.lines[id] = fresh
	return fresh, nil
}

// What Raft sees of it: addresses are ids.

type raftLayer struct{ *network }

type idAddress string

func (a idAddress) Network() string { return "gossip" }
func (a idAddress) String() string  { return string(a) }

func (r raftLayer) Addr() net.Addr { return idAddress(r.founding.identity().ID) }
func (r raftLayer) Close() error   { return nil }

func (r raftLayer) Accept() (net.Conn, error) {
	select {
	case conn := <-r.raft:
		return conn, nil
	case <-r.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (r raftLayer) Dial(id raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return r.dial(kindRaft, string(id), timeout)
}
