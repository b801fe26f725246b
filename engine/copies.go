package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// A copy of a folder has the id of its original, but not the votes and entries that came later. It
// must never stand in for it. So when two running engines have one id, one of them stops and marks its
// folder. The mark keeps it out when the original restarts, too.

const (
	copyMark    = "copied"
	compareTime = 2 * time.Second
)

func errCopy(path, original string) error {
	return faultf("copy", "folder %s is a copy of the Raft folder of %s: empty it, and this server "+
		"joins as a new member", path, original)
}

// refuseMarked fails if the folder was found to be a copy before.
func (f *folder) refuseMarked() error {
	if original, err := os.ReadFile(filepath.Join(f.path, copyMark)); err == nil {
		return errCopy(f.path, string(original))
	}
	return nil
}

// refuseCopy fails if one of the peers runs from the original of this server's folder. Gossip alone
// does not show that: a server that restarts under a new name sees its old one for a while.
func (s *server) refuseCopy(peers []peer) error {
	own := s.identity()
	for _, p := range peers {
		if p.ID != own.ID || !p.Alive || p.Address == s.network.listener.Addr().String() {
			continue
		}
		theirs, err := s.standingOf(p)
		if err != nil || (theirs.ID != "" && theirs.ID != own.ID) {
			continue
		}
		if !theirs.goesBefore(s.standing()) {
			s.log.Warn("a server runs from a copy of this one's folder: stop it", "name", p.Name)
			continue
		}
		mark := filepath.Join(s.folder.path, copyMark)
		if err := os.WriteFile(mark, []byte(p.Name), 0o600); err != nil {
			return fmt.Errorf("%w; it cannot be marked as one: %s", errCopy(s.folder.path, p.Name), err)
		}
		return errCopy(s.folder.path, p.Name)
	}
	return nil
}

// standingOf asks by address, because the id does not tell the two servers apart.
func (s *server) standingOf(p peer) (theirs standing, err error) {
	conn, err := s.network.dialPeer(kindLine, p, compareTime)
	if err != nil {
		return theirs, err
	}
	there := newLine(conn, s.answerOther)
	go there.read()
	defer there.close()
	ctx, end := context.WithTimeout(s.ctx, compareTime)
	defer end()
	err = there.ask(ctx, "standing", nil, &theirs)
	return theirs, err
}

// goesBefore says which of two servers with one id is the original: the one that its group works with.
// If that is neither, the one with the longer log. Else the one that has run for longer.
func (a standing) goesBefore(b standing) bool {
	serving := a.Serving || a.ID == "" // an older engine does not say, and would not stop
	switch {
	case serving != b.Serving:
		return serving
	case !serving && a.Last != b.Last:
		return a.Last > b.Last
	}
	return a.Uptime > b.Uptime
}
