package main

import (
	"bytes"
	"maps"
	"os"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// The simulation's raft.db. Snapshots are real files.

type disk struct {
	entries map[uint64]raft.Log
	values  map[string][]byte
	numbers map[string]uint64

	delay        time.Duration // of each sync
	stalledUntil time.Time
	failsUntil   time.Time
	failureRate  float64
	isDamaged    bool

	failingAppends int // so many of the next writes of entries fail
}

func newDisk() *disk {
	return &disk{entries: map[uint64]raft.Log{}, values: map[string][]byte{}, numbers: map[string]uint64{}}
}

// damage changes one bit of a command, preferably in its value, so that it stays readable.
func (d *disk) damage(index uint64) {
	if entry := d.entries[index]; entry.Type == raft.LogCommand && len(entry.Data) > 0 {
		const field = `"value":"`
		entry.Data = bytes.Clone(entry.Data)
		if at := bytes.Index(entry.Data, []byte(field)); at >= 0 {
			entry.Data[at+len(field)] ^= 1
		} else {
			entry.Data[0] ^= 1
		}
		d.entries[index], d.isDamaged = entry, true
	}
}

type simDatabase struct {
	*disk
	p *process
}

func (p *process) open(folder string) (*storage, error) {
	defer p.lock()()
	if time.Now().Before(p.disk.stalledUntil) { // a real start would wait, with its port closed
		return nil, errDiskHangs
	}
	return &storage{path: folder, store: simDatabase{p.disk, p}}, os.MkdirAll(folder, 0o700)
}

// sync waits for the disk. Raft starts under a mutex, where it cannot.
func (d simDatabase) sync() {
	for wait := d.p.noise.upTo(d.p.syncTime) + d.delay; wait > 0 && d.p.runsRaft.Load(); {
		if sleep(d.p.ctx, wait); d.p.ctx.Err() != nil {
			runtime.Goexit()
		}
		d.p.locked(func() { wait = min(time.Until(d.stalledUntil), time.Second) })
	}
}

// commit applies a change. As with bbolt, a write that fails may be in the file all the same.
func (d simDatabase) commit(change func()) (err error) {
	defer d.p.lock()()
	if d.p.ctx.Err() != nil {
		return os.ErrClosed
	}
	if time.Now().Before(d.failsUntil) && d.p.noise.chance(d.failureRate) {
		err = syscall.EIO
	}
	if err == nil || d.p.noise.chance((1-d.failureRate)/2) {
		change()
	}
	return err
}

func (d simDatabase) StoreLog(entry *raft.Log) error { return d.StoreLogs([]*raft.Log{entry}) }

func (d simDatabase) StoreLogs(entries []*raft.Log) error {
	d.sync()
	if d.failsAppend() {
		return syscall.ENOSPC
	}
	return d.commit(func() {
		for _, entry := range entries {
			d.entries[entry.Index] = *entry
		}
	})
}

func (d simDatabase) failsAppend() bool {
	defer d.p.lock()()
	d.failingAppends--
	return d.failingAppends >= 0
}

func (d simDatabase) DeleteRange(first, last uint64) error {
	d.sync()
	return d.commit(func() {
		maps.DeleteFunc(d.entries, func(index uint64, _ raft.Log) bool { return first <= index && index <= last })
	})
}

func (d simDatabase) Set(key, value []byte) error {
	if !bytes.Equal(key, identityKey) { // written under a mutex
		d.sync()
	}
	return d.commit(func() { d.values[string(key)] = value })
}

func (d simDatabase) SetUint64(key []byte, value uint64) error {
	d.sync()
	return d.commit(func() { d.numbers[string(key)] = value })
}

func lookUp[K comparable, V any](d simDatabase, in map[K]V, key K, missing error) (V, error) {
	defer d.p.lock()()
	value, found := in[key]
	if !found {
		return value, missing
	}
	return value, nil
}

func (d simDatabase) GetLog(index uint64, entry *raft.Log) (err error) {
	*entry, err = lookUp(d, d.entries, index, raft.ErrLogNotFound)
	return err
}

func (d simDatabase) Get(key []byte) ([]byte, error) {
	return lookUp(d, d.values, string(key), raftboltdb.ErrKeyNotFound)
}

func (d simDatabase) GetUint64(key []byte) (uint64, error) {
	return lookUp(d, d.numbers, string(key), raftboltdb.ErrKeyNotFound)
}

// indexes returns those of the log in order, or only 0 if the log is empty.
func (d simDatabase) indexes() []uint64 {
	defer d.p.lock()()
	if len(d.entries) == 0 {
		return []uint64{0}
	}
	return slices.Sorted(maps.Keys(d.entries))
}

func (d simDatabase) FirstIndex() (uint64, error) { return d.indexes()[0], nil }
func (d simDatabase) LastIndex() (uint64, error)  { return slices.Max(d.indexes()), nil }
func (d simDatabase) Close() error                { return nil }
