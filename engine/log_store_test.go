package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestADamagedFolderIsNotRecovered(t *testing.T) {
	directory := t.TempDir()
	s, crash := alone(t, directory)
	mustRequest(t, s, "write", command{Op: "set", Key: "limit=1000"})
	mustRequest(t, s, "write", command{Op: "set", Key: "later"})
	crash()
	file := filepath.Join(directory, "raft.db")
	sound, _ := os.ReadFile(file)
	for before, after := range map[string]string{
		"limit=1000": "limit=9000", "1000\"}\xaaExtensions": string(make([]byte, 17)), "": "",
	} {
		os.WriteFile(file, bytes.ReplaceAll(sound, []byte(before), []byte(after)), 0o600)
		os.RemoveAll(filepath.Join(directory, "snapshots"))
		_, err := guarded(directory, func() (dirInfo, error) { return inspectDir(directory, true, 0) })
		if strings.Contains(fmt.Sprint(err), "is damaged") != (before != after) {
			t.Errorf("%q: %v", after, err)
		}
	}
}

type fullDatabase struct{ database }

func (fullDatabase) StoreLogs([]*raft.Log) error { return syscall.ENOSPC }
func (fullDatabase) Set(_, _ []byte) error       { return syscall.ENOSPC }

// DeleteRange fails at its last sync.
func (d fullDatabase) DeleteRange(first, last uint64) error {
	d.database.DeleteRange(first, last)
	return syscall.ENOSPC
}

// fullLog returns a log with two entries, on a disk that has become full.
func fullLog(t *testing.T, fatal func(error)) *logStore {
	f, err := openStorage(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.store.Close() })
	l, _ := newLogStore(f, &diskHealth{}, &firstVotes{}, hclog.NewNullLogger(), fatal)
	l.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}})
	l.SetUint64([]byte(voteTermKey), 7)
	l.Set([]byte(voteCandidateKey), []byte("a"))
	l.database = fullDatabase{l.database}
	return l
}

func TestAFailedWriteEndsTheEngineOnlyIfTheLogHasChanged(t *testing.T) {
	var reason error
	l := fullLog(t, func(err error) { reason = err })
	if l.StoreLog(&raft.Log{Index: 3}) == nil || reason != nil || l.disk.problem() == nil {
		t.Fatal(reason, l.disk.problem())
	}
	if l.DeleteRange(2, 2); reason == nil {
		t.Fatal("Raft goes on after a deletion that only seemed to fail")
	}
	reason = nil
	if l.StoreLog(&raft.Log{Index: 2}); reason == nil {
		t.Fatal("Raft goes on with an entry that it has deleted")
	}
}

func TestAnInterruptedVoteIsNoVoteForTheCandidateOfAnEarlierTerm(t *testing.T) {
	l := fullLog(t, abortStart)
	l.SetUint64([]byte(voteTermKey), 8)
	l.Set([]byte(voteCandidateKey), []byte("b"))
	if term, _ := l.GetUint64([]byte(voteTermKey)); term != 7 {
		t.Fatal("the vote for a has term", term)
	}
}

func TestALargeWriteGetsMoreTime(t *testing.T) {
	for size, allowed := range map[int]int{100: 10, 8 << 20: 18} {
		var disk diskHealth
		disk.write(size, func() error {
			for tick := 1; tick < 30; tick++ {
				if disk.tick(); (disk.problem() != nil) != (tick > allowed) {
					t.Fatal(size, tick)
				}
			}
			return nil
		})
		if disk.problem() != nil {
			t.Fatal("the disk still hangs")
		}
	}
}
