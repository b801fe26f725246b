package main

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// deposed returns a server whose log is replaced by a snapshot and one later entry, and the
// beginning of a request from a later leader, which continues at that snapshot.
func deposed(t *testing.T) (*server, *raft.AppendEntriesRequest) {
	s, crash := alone(t, t.TempDir())
	t.Cleanup(crash)
	mustRequest(t, s, "write", command{Op: "set", Key: "a"})
	if err := s.running().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	mustRequest(t, s, "write", command{Op: "set", Key: "b"})
	snapshot := s.logs.snapshots.newest()
	s.logs.DeleteRange(0, snapshot.index)
	return s, &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("b"), Addr: []byte("b")},
		Term:      100, PrevLogEntry: snapshot.index, PrevLogTerm: snapshot.term,
	}
}

func accepts(s *server, request raft.AppendEntriesRequest) bool {
	response, err := s.appendEntries(s.running(), &request)
	return err == nil && response.(*raft.AppendEntriesResponse).Success
}

func TestAnOutdatedSnapshotIsAcknowledgedButNotInstalled(t *testing.T) {
	s, leader := deposed(t)
	for _, term := range []uint64{leader.Term, leader.Term - 1} {
		responses, data := make(chan raft.RPCResponse, 1), strings.NewReader("{}")
		request := &raft.InstallSnapshotRequest{
			RPCHeader: leader.RPCHeader, SnapshotVersion: 1, Term: term, LastLogIndex: 1, LastLogTerm: 1,
			Size: data.Size(), Configuration: raft.EncodeConfiguration(raft.Configuration{}),
		}
		s.installSnapshot(s.running(), raft.RPC{Command: request, Reader: data, RespChan: responses}, request)
		response := (<-responses).Response.(*raft.InstallSnapshotResponse)
		if _, kept := s.fsm.get("b"); !kept || data.Len() > 0 || response.Success != (term == leader.Term) {
			t.Fatal(term, kept, data.Len(), response)
		}
	}
}

func TestAFollowerContinuesAtItsSnapshotAndCommitsOnlyWhatTheLeaderHasCompared(t *testing.T) {
	s, atSnapshot := deposed(t)
	last, atEnd := s.running().LastIndex(), *atSnapshot
	atEnd.PrevLogEntry, atEnd.Entries = last, []*raft.Log{{Index: last + 1, Term: atEnd.Term, Type: raft.LogNoop}}
	atSnapshot.Term, atSnapshot.LeaderCommitIndex = 200, last+1
	if !accepts(s, atEnd) || !accepts(s, *atSnapshot) {
		t.Fatal("a request was rejected")
	}
	if s.running().CommitIndex() > last {
		t.Fatal("the entry of the earlier leader was committed")
	}
}

func TestADamagedEntryOfAnOlderLeaderIsRejected(t *testing.T) {
	s, request := deposed(t)
	request.PrevLogEntry = s.running().LastIndex()
	entry := &raft.Log{Index: request.PrevLogEntry + 1, Term: request.Term, Type: raft.LogNoop, Data: []byte("1")}
	entry.Extensions, request.Entries = checksum(entry), []*raft.Log{entry}
	for _, data := range []string{"9", "1"} {
		if entry.Data = []byte(data); accepts(s, *request) != (data == "1") {
			t.Fatal(data)
		}
	}
}
