package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

func saved(t *testing.T, s *server) (all page) {
	t.Helper()
	for after := ""; ; after = all.Rows[len(all.Rows)-1].Key {
		var next page
		answer := mustRequest(t, s, "backup", query{Backup: "b", Key: after})
		if err := json.Unmarshal([]byte(answer), &next); err != nil {
			t.Fatal(err)
		}
		all.Rows, all.Sessions = append(all.Rows, next.Rows...), append(all.Sessions, next.Sessions...)
		all.Index = max(all.Index, next.Index)
		if !next.More {
			return all
		}
	}
}

func TestRestoreReplacesKeysAndLocksButKeepsLeads(t *testing.T) {
	s, end := alone(t, t.TempDir())
	defer end()
	mustRequest(t, s, "write", command{Op: "open", Session: "client", Life: 3_600_000, Of: &consulSession{}})
	for n := range 4 {
		one := step{Verb: "set", Key: fmt.Sprint("large/", n), Value: make([]byte, valueMax)}
		mustRequest(t, s, "write", command{Op: "steps", Steps: []step{one}})
	}
	lock := step{Verb: "lock", Key: "lock", Session: "client", Flags: 7}
	mustRequest(t, s, "write", command{Op: "steps", Steps: []step{lock}})
	before := saved(t, s)
	if len(before.Rows) != 5 || before.Rows[4].Session != "client" || len(before.Sessions) != 1 {
		t.Fatal(len(before.Rows), before.Sessions)
	}
	mustRequest(t, s, "write", command{Op: "end", Session: "client"})
	mustRequest(t, s, "write", command{Op: "steps", Steps: []step{{Verb: "delete-tree"}, {Verb: "set", Key: "new"}}})
	mustRequest(t, s, "write", command{Op: "open", Session: "process", Life: 3_600_000})
	mustRequest(t, s, "write", command{Op: "lock", Lock: "billing", Session: "process", Ticket: 1})
	newest := s.fsm.newest
	for n, row := range before.Rows {
		part := page{Rows: []view{row}, Index: before.Index, More: n < len(before.Rows)-1}
		if n == 0 {
			part.Sessions = before.Sessions
		}
		mustRequest(t, s, "restore", restorePage{part, "r", n})
		mustRequest(t, s, "restore", restorePage{part, "r", n}) // a retried page is applied once
	}
	after := saved(t, s)
	if a, b := fmt.Sprint(after.Rows), fmt.Sprint(before.Rows); a != b || after.Index <= newest {
		t.Fatal(len(a), len(b), after.Index, newest)
	}
	if holder, _ := s.fsm.holder("billing"); holder.Session != "process" || !s.fsm.isOpen("client") {
		t.Fatal(holder, s.fsm.sessions)
	}
	mustRequest(t, s, "write", command{Op: "set", Key: "goes on"})
}

func TestAPageOfManyShortKeysFitsIntoAFrame(t *testing.T) {
	s, end := alone(t, t.TempDir())
	defer end()
	s.fsm.mu.Lock()
	for n := range 100_000 {
		s.fsm.table.set(fmt.Sprint("k/", n), &entry{Version: 1_000_000, Created: 1_000_000})
	}
	s.fsm.mu.Unlock()
	first, err := s.readPage(query{Backup: "b"})
	if text, _ := json.Marshal(first); err != nil || len(text) > frameMax/2 {
		t.Fatal(err, len(text))
	}
}

func TestARestoreThatFailedFailsAlsoWhenItIsRepeated(t *testing.T) {
	s, end := alone(t, t.TempDir())
	defer end()
	mustRequest(t, s, "write", command{Op: "set", Key: "kept"})
	tooMuch, value := page{}, make([]byte, valueMax)
	for n := range mapMax/valueMax + 1 {
		tooMuch.Rows = append(tooMuch.Rows, view{Key: fmt.Sprint(n), Value: value})
	}
	tooMuch.More = true
	if _, err := s.writePage(s.running(), restorePage{tooMuch, "r", 0}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := s.writePage(s.running(), restorePage{page{}, "r", 1}); err == nil {
			t.Fatal("it says that all is restored")
		}
	}
	if all := saved(t, s); len(all.Rows) != 1 {
		t.Fatal(len(all.Rows))
	}
}

func TestRecoveryCreatesANewGroup(t *testing.T) {
	directory := t.TempDir()
	s, end := alone(t, directory)
	mustRequest(t, s, "write", command{Op: "set", Key: "a", Value: []byte("kept")})
	ident := s.identity()
	end()
	began := time.Now()
	for _, recoverGroup := range []bool{false, true} {
		found, err := inspectDir(directory, recoverGroup, 1000)
		if err != nil || found.Group != ident.Group || found.Voters != 1 || found.Index == 0 {
			t.Fatal(found, err)
		}
		if began.Sub(found.Newest) > time.Minute {
			t.Fatal(found.Newest)
		}
	}
	s, end = alone(t, directory)
	defer end()
	if s.identity().ID != ident.ID || s.identity().Group == ident.Group {
		t.Fatal("the lost servers would be let in:", s.identity())
	}
	if all := saved(t, s); len(all.Rows) != 1 || string(all.Rows[0].Value) != "kept" {
		t.Fatal(all)
	}
}

func TestARecoveryRaisesLockIndexOnlyForKeysThatWereLocked(t *testing.T) {
	directory := t.TempDir()
	s, end := alone(t, directory)
	lock := func(key, session string) {
		mustRequest(t, s, "write", command{Op: "open", Session: session, Life: 60_000, Of: &consulSession{}})
		mustRequest(t, s, "write", command{Op: "steps", Steps: []step{
			{Verb: "lock", Key: key, Session: session}, {Verb: "unlock", Key: key, Session: session},
		}})
	}
	lock("locked", "before")
	mustRequest(t, s, "write", command{Op: "set", Key: "plain"})
	end()
	if _, err := inspectDir(directory, true, 1000); err != nil {
		t.Fatal(err)
	}
	s, end = alone(t, directory)
	defer end()
	for key, wanted := range map[string]uint64{"locked": 1002, "plain": 1, "missed": 1} {
		lock(key, key)
		if found := s.fsm.view(key).Locks; found != wanted {
			t.Errorf("%s: %d, not %d", key, found, wanted)
		}
	}
}

func TestAPageCanBeLimitedToAPrefixAndToNames(t *testing.T) {
	s, crash := alone(t, t.TempDir())
	defer crash()
	for _, key := range []string{"a", "b/", "b/1", "c"} {
		mustRequest(t, s, "write", command{Op: "set", Key: key, Value: []byte("v")})
	}
	found, err := s.readPage(query{Backup: "b", Prefix: "b/", Names: true})
	if err != nil || found.More || len(found.Rows) != 2 || found.Rows[1].Key != "b/1" ||
		found.Rows[1].Value != nil {
		t.Fatal(found, err)
	}
}

func TestManySessionsComeInPagesThatFitIntoAFrame(t *testing.T) {
	s, end := alone(t, t.TempDir())
	defer end()
	mustRequest(t, s, "write", command{Op: "set", Key: "key"})
	const count = 3000
	s.fsm.mu.Lock()
	for n := range count { // JSON has six bytes for each character of this name
		s.fsm.sessions[fmt.Sprint(n)] = session{consulSession: consulSession{Name: strings.Repeat("<", 400), Created: 1}}
	}
	s.fsm.mu.Unlock()
	read := func(op string, q query) (found page) {
		answer := mustRequest(t, s, op, q)
		if err := json.Unmarshal([]byte(answer), &found); err != nil || len(answer) > frameMax/2 {
			t.Fatal(op, err, len(answer))
		}
		return found
	}
	for op, rows := range map[string]int{"sessions": 0, "backup": 1} {
		var all page
		for after, more := "", true; more; after = all.Sessions[len(all.Sessions)-1].ID {
			next := read(op, query{Backup: "b", SessionsAfter: after})
			all.Sessions, all.Rows, more = append(all.Sessions, next.Sessions...), append(all.Rows, next.Rows...), next.More
		}
		if len(all.Sessions) != count || len(all.Rows) != rows {
			t.Fatal(op, len(all.Sessions), len(all.Rows))
		}
	}
	if keys := read("backup", query{Backup: "k", KeysOnly: true}); len(keys.Rows) != 1 || keys.More {
		t.Fatal(keys.Rows, keys.More)
	}
	if _, err := s.readPage(query{Backup: "of another leader", SessionsAfter: "1"}); err == nil {
		t.Fatal("a backup went on without its copy")
	}
}
