package main

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// A folder holds all that a server must not forget: who it is, its word, its log, its snapshots.
// Identity and log are in one file, so that neither can be lost without the other.

const lockWait = 5 * time.Second // for an engine that is about to end

type folder struct {
	path    string
	store   *raftboltdb.BoltStore
	emptied bool // its file was there, but had no bytes
}

func openFolder(path string) (*folder, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("folder %s cannot be made: %w", path, err)
	}
	file := filepath.Join(path, "raft.db")
	before, err := os.Stat(file)
	emptied := err == nil && before.Size() == 0
	fresh := emptied || errors.Is(err, os.ErrNotExist)
	store, err := raftboltdb.New(raftboltdb.Options{
		Path:        file,
		BoltOptions: &bbolt.Options{Timeout: lockWait},
	})
	if errors.Is(err, bbolt.ErrTimeout) {
		return nil, fmt.Errorf("folder %s is used by another engine: give each its own", path)
	}
	if errors.Is(err, bbolt.ErrInvalid) || errors.Is(err, bbolt.ErrChecksum) {
		return nil, damaged(path)
	}
	if err != nil {
		if fresh && noRoom(err) {
			os.Remove(file) // the next start would take half a file for a damaged one
		}
		return nil, fmt.Errorf("folder %s cannot be used: %w", path, err)
	}
	return &folder{path, store, emptied}, nil
}

func damaged(path string) error {
	return fmt.Errorf("folder %s is damaged: move it away, and the group fills a new one", path)
}

// noRoom reads the text, because bbolt and Raft do not wrap the errors of the system.
func noRoom(err error) bool {
	for _, full := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG} {
		if strings.Contains(err.Error(), full.Error()) {
			return true
		}
	}
	return false
}

// guarded runs the first work with a folder, and turns a panic into an error. bbolt panics at a
// damaged page, or reads beyond the end of its file; Raft panics when it cannot write its term.
func guarded[T any](path string, work func() (T, error)) (result T, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			if err = fmt.Errorf("folder %s cannot be written: %v", path, cause); !noRoom(err) {
				err = damaged(path)
			}
		}
	}()
	return work()
}

// What is kept of this server itself. Every change is on the disk before anybody hears of it.
type identity struct {
	ID      string   `json:"id"`
	Word    string   `json:"word,omitempty"`    // the id of the founder who has it
	Group   string   `json:"group,omitempty"`   // the group's id: that of its founder
	Members []string `json:"members,omitempty"` // with whom this server founded it
}

var identityKey = []byte("gossip-identity")

// identity gives a folder that has none a new one.
func (f *folder) identity() (identity, error) {
	who, err := f.storedIdentity()
	if err == nil && who.ID == "" {
		who.ID = newID()
		err = f.keep(who)
	}
	return who, err
}

func (f *folder) storedIdentity() (who identity, err error) {
	data, err := f.store.Get(identityKey)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return who, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &who)
	}
	return who, err
}

func newID() string {
	var id [8]byte
	rand.Read(id[:])
	return hex.EncodeToString(id[:])
}

func (f *folder) keep(who identity) error {
	data, err := json.Marshal(who)
	if err == nil {
		err = f.store.Set(identityKey, data)
	}
	if err != nil {
		return fmt.Errorf("folder %s cannot be written: %w", f.path, err)
	}
	return nil
}

func (f *folder) snapshots(log raftLogger) (raft.SnapshotStore, error) {
	return raft.NewFileSnapshotStoreWithLogger(f.path, 2, log)
}
