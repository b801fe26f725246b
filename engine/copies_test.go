package main

import (
	"testing"
	"time"
)

func TestExactlyOneOfTwoClonesWins(t *testing.T) {
	for name, pair := range map[string][2]serverStatus{
		"the group works with it": {{ID: "x", Serving: true}, {ID: "x", Last: 9, Uptime: 9}},
		"its log is longer":       {{ID: "x", Last: 9}, {ID: "x", Last: 8, Uptime: 9}},
		"it has run for longer":   {{ID: "x", Serving: true, Uptime: 9}, {ID: "x", Serving: true, Last: 9}},
	} {
		if !pair[0].outranks(pair[1]) || pair[1].outranks(pair[0]) {
			t.Errorf("the first is the original, as %s", name)
		}
	}
}

func TestAServerKeepsItsAddressWhileASecondMemberAnnouncesItsID(t *testing.T) {
	n := &network{bootstrapper: &bootstrapper{id: "own"}, peers: map[string]peer{}, listed: map[string]time.Time{}}
	original, clone := peer{ID: "x", Name: "b", Alive: true}, peer{ID: "x", Name: "c", Alive: true}
	failed := peer{ID: "x", Name: "b"}
	for _, step := range []struct {
		seen []peer
		want peer
	}{
		{[]peer{original}, original},
		{[]peer{original, clone}, original},
		{[]peer{clone, original}, original},
		{[]peer{clone, failed}, clone}, // the folder has moved
	} {
		if n.updatePeers(step.seen); n.peers["x"] != step.want {
			t.Errorf("of %v it took %v", step.seen, n.peers["x"])
		}
	}
}
