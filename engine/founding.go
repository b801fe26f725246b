package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// How a group comes to be. A server that sees `expect` servers, itself the first by name, asks each
// for its word. Each gives it to one founder, and writes that down first. With the word of all the
// founder founds. A group has the id of its founder, who can found only once, so two groups would
// need a server that gave its word to both.

// A peer is another server as gossip shows it.
type peer struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Group   string `json:"group"`
	Alive   bool   `json:"alive"`
}

// A plea asks a server for its word.
type plea struct {
	Founder string `json:"founder"`
	Name    string `json:"name"`
}

// A reply to a plea. Where the word is not given, it says who has it, or which group there is.
type reply struct {
	Given bool   `json:"given"`
	To    string `json:"to,omitempty"`
	Group string `json:"group,omitempty"`
}

type founding struct {
	mu    sync.Mutex
	name  string
	id    string
	who   identity
	keep  func(identity) error
	epoch int // grows whenever the word is given, confirmed or taken back
}

func (f *founding) identity() identity {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.who
}

func (f *founding) change(to identity) error {
	if err := f.keep(to); err != nil {
		return err
	}
	f.who = to
	return nil
}

// hear answers a plea. A server that wants to found gives way to one before it by name.
func (f *founding) hear(p plea) (reply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.who.Group != "" {
		return reply{Given: f.who.Group == p.Founder, Group: f.who.Group}, nil
	}
	yields := f.who.Word == f.who.ID && before(p.Name, p.Founder, f.name, f.who.ID)
	if f.who.Word != "" && f.who.Word != p.Founder && !yields {
		return reply{To: f.who.Word}, nil
	}
	if f.who.Word != p.Founder {
		next := f.who
		next.Word = p.Founder
		if err := f.change(next); err != nil {
			return reply{}, err
		}
	}
	f.epoch++
	return reply{Given: true}, nil
}

// wants says whether this server may still found a group with words that it was given.
func (f *founding) wants() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.who.Word == f.who.ID || f.who.Group == f.who.ID
}

// join makes this server one of a group, unless its word or another group forbids it.
func (f *founding) join(group string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.who.Group == group:
		return nil
	case f.who.Group != "":
		return faultf("other-group", "%s is in group %s, not in %s: two groups were founded, "+
			"empty the folders of the servers of one of them (after a recovery: of the old group)",
			f.name, f.who.Group, group)
	case f.who.Word != "" && f.who.Word != group && f.who.Word != f.who.ID:
		return faultf("promised", "%s gave its word to another founder, %s", f.name, f.who.Word)
	}
	next := f.who
	next.Group, next.Word = group, ""
	f.epoch++
	return f.change(next)
}

// A pleader carries one question to another server.
type pleader interface {
	plead(to peer, p plea) (reply, error)
	stillWants(founder peer) (bool, error)
}

// try takes one step towards a group, and says what is missing. Only one may run at a time.
func (f *founding) try(peers []peer, expect int, ask pleader) (missing string, err error) {
	f.mu.Lock()
	who, epoch := f.who, f.epoch
	f.mu.Unlock()
	if who.Group != "" {
		return "", nil
	}
	if who.Word != "" && who.Word != who.ID {
		return f.waitFor(who.Word, epoch, peers, ask)
	}
	servers := []peer{{ID: who.ID, Name: f.name, Alive: true}}
	for _, p := range peers {
		if p.Alive && p.Group != "" {
			return fmt.Sprintf("this server is a spare of the group that %s is in", p.Name), nil
		}
		if p.Alive {
			servers = append(servers, p)
		}
	}
	slices.SortFunc(servers, func(a, b peer) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	if len(servers) < expect {
		return fmt.Sprintf("%d of %d servers are there: %s", len(servers), expect, names(servers)), nil
	}
	servers = servers[:expect]
	if servers[0].ID != who.ID {
		return fmt.Sprintf("%s is to found the group", servers[0].Name), nil
	}
	return f.found(servers, ask)
}

func (f *founding) found(servers []peer, ask pleader) (string, error) {
	f.mu.Lock()
	if f.who.Word == "" {
		next := f.who
		next.Word = f.who.ID
		if err := f.change(next); err != nil {
			f.mu.Unlock()
			return "", err
		}
		f.epoch++
	}
	who, epoch := f.who, f.epoch
	f.mu.Unlock()
	ids := []string{who.ID}
	for _, p := range servers[1:] {
		answer, err := ask.plead(p, plea{Founder: who.ID, Name: f.name})
		switch {
		case err != nil:
			return fmt.Sprintf("%s does not answer at %s: %s", p.Name, p.Address, err), nil
		case !answer.Given && answer.Group != "":
			return fmt.Sprintf("%s is in a group already", p.Name), nil
		case !answer.Given:
			return fmt.Sprintf("%s gave its word to another founder, %s", p.Name, answer.To), nil
		}
		ids = append(ids, p.ID)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.epoch != epoch || f.who.Word != f.who.ID || f.who.Group != "" {
		return "another founder asked meanwhile", nil
	}
	next := f.who
	next.Group, next.Members, next.Word = f.who.ID, ids, ""
	return "", f.change(next)
}

// waitFor gives a word back to its owner when its founder has no more use for it.
func (f *founding) waitFor(id string, epoch int, peers []peer, ask pleader) (string, error) {
	founder := slices.IndexFunc(peers, func(p peer) bool { return p.ID == id })
	if founder < 0 {
		return fmt.Sprintf("this server gave its word to %s, which is not seen: start that server "+
			"again, or empty this server's folder", id), nil
	}
	wants, err := ask.stillWants(peers[founder])
	if err != nil {
		return fmt.Sprintf("%s, who is to found the group, does not answer at %s: %s",
			peers[founder].Name, peers[founder].Address, err), nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if wants || f.epoch != epoch || f.who.Word != id {
		return fmt.Sprintf("%s is to found the group", peers[founder].Name), nil
	}
	next := f.who
	next.Word = ""
	f.epoch++
	return "the group is about to be founded", f.change(next)
}

func before(name, id, otherName, otherID string) bool {
	return cmp.Or(cmp.Compare(name, otherName), cmp.Compare(id, otherID)) < 0
}

func names(servers []peer) string {
	var all []string
	for _, s := range servers {
		all = append(all, s.Name)
	}
	return strings.Join(all, ", ")
}
