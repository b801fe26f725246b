package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// A world is a set of servers that try to bootstrap a group over a partitioned network.
type world struct {
	random  *rand.Rand
	servers []*bootstrapper
	sees    [][]bool
	healed  bool
	deep    int
}

func (w *world) peers(of int) (peers []peer) {
	for i, s := range w.servers {
		if i != of && w.sees[of][i] {
			ident := s.identity()
			peers = append(peers, peer{ID: ident.ID, Name: s.name, Group: ident.Group, Alive: true})
		}
	}
	return peers
}

func (w *world) cut() {
	for i := range w.sees {
		for j := range w.sees {
			w.sees[i][j] = w.healed || w.random.IntN(3) > 0
		}
	}
}

// A caller sends the requests of one server. Requests and responses may be lost, and any other
// server may act between the two.
type caller struct {
	*world
	self int
}

var errLost = errors.New("lost")

func (c caller) find(id string) (*bootstrapper, error) {
	for i, s := range c.servers {
		if s.id == id && c.sees[c.self][i] && c.random.IntN(4) > 0 {
			return s, nil
		}
	}
	return nil, errLost
}

func (c caller) requestPledge(to peer, p pledgeRequest) (pledgeResponse, error) {
	s, err := c.find(to.ID)
	if err != nil {
		return pledgeResponse{}, err
	}
	answer, err := s.handlePledge(p)
	c.meanwhile()
	if err == nil && c.random.IntN(4) == 0 {
		err = errLost
	}
	return answer, err
}

func (c caller) founderNeedsPledges(founder peer) (bool, error) {
	s, err := c.find(founder.ID)
	if err != nil {
		return false, err
	}
	wants := s.needsPledges()
	c.meanwhile()
	return wants, nil
}

// meanwhile lets others act before an answer arrives.
func (w *world) meanwhile() {
	if w.deep == 3 {
		return
	}
	w.deep++
	for range w.random.IntN(6) {
		w.act(w.random.IntN(len(w.servers)), 3)
	}
	w.deep--
}

func (w *world) act(i, expect int) {
	if w.random.IntN(2) == 0 {
		w.cut()
	}
	w.servers[i].try(w.peers(i), expect, caller{w, i})
}

func newWorld(seed uint64, size int) *world {
	w := &world{random: rand.New(rand.NewPCG(seed, 1))}
	for i := range size {
		id := fmt.Sprintf("%04x", w.random.IntN(1<<16)<<4|i)
		w.servers = append(w.servers, &bootstrapper{
			name: fmt.Sprintf("ctl-%d", i), id: id, ident: identity{ID: id},
			save: func(identity) error { return nil },
		})
		w.sees = append(w.sees, make([]bool, size))
	}
	return w
}

func TestFourServersNeverFoundTwoGroupsOfThree(t *testing.T) {
	for seed := range uint64(1000) {
		w := newWorld(seed, 4)
		for range 10 {
			w.act(w.random.IntN(4), 3)
		}
		founders := map[string]bool{}
		for _, s := range w.servers {
			if group := s.identity().Group; group != "" {
				founders[group] = true
			}
		}
		if len(founders) > 1 {
			t.Fatalf("seed %d: %d groups", seed, len(founders))
		}
		// After the network heals there must be one group, whatever was pledged before.
		w.healed = true
		w.cut()
		for range 400 {
			i := w.random.IntN(4)
			w.act(i, 3)
			if group := w.servers[i].identity().Group; group != "" {
				founders[group] = true
			}
		}
		if len(founders) != 1 {
			t.Fatalf("seed %d: %d groups when all see each other", seed, len(founders))
		}
	}
}

func TestAFounderAsksAllServersAndASpareOfAGroupRefuses(t *testing.T) {
	for _, used := range [][]string{nil, {"other"}} {
		w := newWorld(1, 6)
		w.healed = true
		w.cut()
		w.servers[5].ident.Used = used
		w.servers[0].try(w.peers(0), 3, reliableCaller{caller{w, 0}})
		founder, last := w.servers[0].identity(), w.servers[5].identity()
		if (len(founder.Members) == 3) != (used == nil) || (last.Word == founder.ID) != (used == nil) {
			t.Fatal(founder, last)
		}
	}
}

type reliableCaller struct{ caller }

func (c reliableCaller) requestPledge(to peer, p pledgeRequest) (pledgeResponse, error) {
	return c.servers[slices.IndexFunc(c.servers, func(s *bootstrapper) bool { return s.id == to.ID })].handlePledge(p)
}
