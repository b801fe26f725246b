package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// Bootstrap of a new group, like Consul's bootstrap_expect. When a server sees `expect` servers and
// sorts first among them by name, it becomes the founder and requests a pledge from all. A server
// pledges to one founder only, and persists the pledge before it responds. With all pledges the
// founder bootstraps Raft. A group has the ID of its founder, which can bootstrap only once, so two
// groups would require a server that pledged to both.

// A peer is another server, as gossip reports it.
type peer struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Group   string `json:"group"`
	Alive   bool   `json:"alive"`
}

// A pledgeRequest asks a server to pledge itself to the founder.
type pledgeRequest struct {
	Founder string `json:"founder"`
	Name    string `json:"name"`
}

// A pledgeResponse that refuses names the other founder or the existing group.
type pledgeResponse struct {
	Given bool   `json:"given"`
	To    string `json:"to,omitempty"`
	Group string `json:"group,omitempty"`
}

type bootstrapper struct {
	mu    sync.Mutex
	name  string
	id    string
	ident identity
	save  func(identity) error
	epoch int // incremented whenever the pledge is given, confirmed or withdrawn
}

func (f *bootstrapper) identity() identity {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ident
}

func (f *bootstrapper) setIdentity(to identity) error {
	if err := f.save(to); err != nil {
		return err
	}
	f.ident = to
	return nil
}

// handlePledge answers a pledge request. A would-be founder yields to one that sorts first by name.
func (f *bootstrapper) handlePledge(p pledgeRequest) (pledgeResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if group := f.ident.group(); group != "" {
		return pledgeResponse{Given: group == p.Founder, Group: group}, nil
	}
	yields := f.ident.Word == f.ident.ID && sortsBefore(p.Name, p.Founder, f.name, f.ident.ID)
	if f.ident.Word != "" && f.ident.Word != p.Founder && !yields {
		return pledgeResponse{To: f.ident.Word}, nil
	}
	if f.ident.Word != p.Founder {
		next := f.ident
		next.Word = p.Founder
		if err := f.setIdentity(next); err != nil {
			return pledgeResponse{}, err
		}
	}
	f.epoch++
	return pledgeResponse{Given: true}, nil
}

// needsPledges reports whether this server may still use the pledges that it has received.
func (f *bootstrapper) needsPledges() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ident.Word == f.ident.ID || f.ident.Group == f.ident.ID
}

// join adds this server to a group, unless it is pledged to another founder or is in another group.
func (f *bootstrapper) join(group string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.ident.Group == group:
		return nil
	case f.ident.group() != "" && f.ident.group() != group:
		return rpcErrorf("other-group", "%s is in group %s, not in %s: two groups were founded, "+
			"empty the folders of the servers of one of them (after a recovery: of the old group)",
			f.name, f.ident.group(), group)
	case f.ident.Word != "" && f.ident.Word != group && f.ident.Word != f.ident.ID:
		return rpcErrorf("promised", "%s is pledged to another founder, %s", f.name, f.ident.Word)
	}
	next := f.ident
	next.Group, next.Word = group, ""
	f.epoch++
	return f.setIdentity(next)
}

// A bootstrapClient sends the bootstrap requests to other servers.
type bootstrapClient interface {
	requestPledge(to peer, p pledgeRequest) (pledgeResponse, error)
	founderNeedsPledges(founder peer) (bool, error)
}

// try makes one bootstrap attempt and returns what is still missing. It must not run concurrently.
func (f *bootstrapper) try(
	peers []peer, expect int, client bootstrapClient,
) (missing string, err error) {
	f.mu.Lock()
	ident, epoch := f.ident, f.epoch
	f.mu.Unlock()
	if ident.group() != "" {
		return "", nil
	}
	if ident.Word != "" && ident.Word != ident.ID {
		return f.waitFor(ident.Word, epoch, peers, client)
	}
	servers := []peer{{ID: ident.ID, Name: f.name, Alive: true}}
	for _, p := range peers {
		if p.Alive && p.Group != "" {
			return fmt.Sprintf("this server is a spare of the group that %s is in, and waits for its "+
				"leader. %s", p.Name, outageAdvice), nil
		}
		if p.Alive {
			servers = append(servers, p)
		}
	}
	slices.SortFunc(servers, func(a, b peer) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	if len(servers) < expect {
		return fmt.Sprintf("%d of %d servers are there: %s", len(servers), expect, joinNames(servers)), nil
	}
	if servers[0].ID != ident.ID {
		return fmt.Sprintf("waiting for %s to found the group", servers[0].Name), nil
	}
	return f.foundGroup(servers, expect, client)
}

// foundGroup makes the first `expect` servers the voters. It asks the others too, because they could
// found a second group before gossip shows them this one.
func (f *bootstrapper) foundGroup(servers []peer, expect int, client bootstrapClient) (string, error) {
	f.mu.Lock()
	if f.ident.Word == "" {
		next := f.ident
		next.Word = f.ident.ID
		if err := f.setIdentity(next); err != nil {
			f.mu.Unlock()
			return "", err
		}
		f.epoch++
	}
	ident, epoch := f.ident, f.epoch
	f.mu.Unlock()
	ask := func(p peer) (refusal string, err error) {
		answer, err := client.requestPledge(p, pledgeRequest{Founder: ident.ID, Name: f.name})
		switch {
		case err != nil || answer.Given:
			return "", err
		case answer.Group != "":
			return fmt.Sprintf("%s is in a group already", p.Name), nil
		}
		return fmt.Sprintf("%s is pledged to another founder, %s", p.Name, answer.To), nil
	}
	ids := []string{ident.ID}
	for _, p := range servers[1:expect] {
		if refusal, err := ask(p); err != nil {
			return fmt.Sprintf("%s does not answer at %s: %s", p.Name, p.Address, err), nil
		} else if refusal != "" {
			return refusal, nil
		}
		ids = append(ids, p.ID)
	}
	var spares sync.WaitGroup
	refusals := make([]string, len(servers)-expect)
	for i, p := range servers[expect:] {
		spares.Go(func() { refusals[i], _ = ask(p) }) // a spare that is down must not block the start
	}
	spares.Wait()
	if refusal := cmp.Or(refusals...); refusal != "" {
		return refusal, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.epoch != epoch || f.ident.Word != f.ident.ID || f.ident.group() != "" {
		return "another founder has requested this server's pledge", nil
	}
	next := f.ident
	next.Group, next.Members, next.Word = f.ident.ID, ids, ""
	return "", f.setIdentity(next)
}

// waitFor withdraws this server's pledge once its founder no longer needs it.
func (f *bootstrapper) waitFor(
	id string, epoch int, peers []peer, client bootstrapClient,
) (string, error) {
	founder := slices.IndexFunc(peers, func(p peer) bool { return p.ID == id })
	if founder < 0 {
		return fmt.Sprintf("this server is pledged to founder %s, which is missing: start that server "+
			"again, or empty this server's folder", id), nil
	}
	wants, err := client.founderNeedsPledges(peers[founder])
	if err != nil {
		return fmt.Sprintf("the founder %s does not answer at %s: %s",
			peers[founder].Name, peers[founder].Address, err), nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if wants || f.epoch != epoch || f.ident.Word != id {
		return fmt.Sprintf("waiting for %s to found the group", peers[founder].Name), nil
	}
	next := f.ident
	next.Word = ""
	f.epoch++
	return "the group is about to be founded", f.setIdentity(next)
}

func sortsBefore(name, id, otherName, otherID string) bool {
	return cmp.Or(cmp.Compare(name, otherName), cmp.Compare(id, otherID)) < 0
}

func joinNames(servers []peer) string {
	var all []string
	for _, s := range servers {
		all = append(all, s.Name)
	}
	return strings.Join(all, ", ")
}
