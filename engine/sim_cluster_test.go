package main

import (
	"fmt"
	oldrand "math/rand"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"
)

// One run of the simulation: its virtual clock, its random numbers and its verdict.
//
// The clock advances only while all goroutines wait, and a wait for a mutex does not count. So
// nothing may sleep while it holds a mutex.

const machinesMax = 6

type cluster struct {
	seed              uint64
	plan, noise       *random // for the faults, and for single messages and requests
	latency, syncTime time.Duration
	expect            int
	earlyReads        int
	zonesDecide       bool   // all machines have zones, and equal roles and folders
	root              string // of the machines' folders
	began             time.Time
	ticks             atomic.Int64   // orders the history, because many events share one instant
	work              sync.WaitGroup // the faults in progress
	failure           atomic.Pointer[string]
	report            report

	mu           sync.Mutex // guards the rest, and all machines, disks and connections
	machines     []*machine
	links        [machinesMax][machinesMax]link
	distance     time.Duration                       // the least delay of each link; unlike a fault, it never heals
	rate         int                                 // likewise, in bytes a second; 0: unlimited
	busyUntil    [machinesMax][machinesMax]time.Time // when each link will have sent its queue
	holders      []*holder
	leader       *machine // that of leaderTerm, the highest so far
	leaderTerm   uint64
	lines        []string // of the engines' logs
	facts        map[string]string
	history      []request
	fenced       map[uint64]uint64 // the fence of each write under the lock, by version
	hasServed    bool
	hasLostDisk  bool
	openRestores int // not acknowledged
}

func simulate(t *testing.T, seed uint64, play func(*cluster)) {
	if testing.Short() {
		t.Skip("-short leaves the simulation out, because enlargeVerifyQueue is a data race")
	}
	c := &cluster{
		seed: seed, plan: newRandom(seed, 1), noise: newRandom(seed, 2), root: memoryFolder(t),
		latency: time.Millisecond, syncTime: time.Millisecond, expect: 3,
		facts: map[string]string{}, fenced: map[uint64]uint64{},
	}
	defer func(usual int) { logMax = usual }(logMax)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection would reorder the goroutines
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(2 << 30))
	oldrand.Seed(int64(seed))           // the library's timeouts
	cryptotest.SetGlobalRandom(t, seed) // the servers' IDs
	runtime.GC()
	c.runInVirtualTime(t, play)
	c.checkHistory()
	if why := c.failure.Load(); why != nil {
		t.Errorf("seed %d failed: %s\n%s", seed, *why, c.report.save(seed))
	}
}

func (c *cluster) runInVirtualTime(t *testing.T, play func(*cluster)) {
	defer time.AfterFunc(5*time.Minute, func() {
		c.report.captureStacks()
		panic(fmt.Sprintf("seed %d: the clock has stopped; look for a mutex or a busy loop\n%s",
			c.seed, c.report.save(c.seed)))
	}).Stop()
	defer func() { // the engine and the library leave some goroutines to the exit of their process
		if why := recover(); why != nil && !strings.Contains(fmt.Sprint(why), "blocked goroutines remain") {
			panic(why)
		}
	}()
	synctest.Test(t, func(*testing.T) {
		time.Sleep(c.plan.upTo(time.Hour)) // replay.sh derives the runtime's choices from the clock
		c.began = time.Now()
		play(c)
		for _, m := range c.machines {
			m.powerOff()
		}
		time.Sleep(time.Minute)
	})
}

// memoryFolder avoids the real disk, whose syncs would take most of the time.
func memoryFolder(t *testing.T) string {
	folder, err := os.MkdirTemp("/dev/shm", "gossip-raft-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(folder) })
	return folder
}

func (c *cluster) lock() (unlock func()) {
	c.mu.Lock()
	return c.mu.Unlock
}

func (c *cluster) locked(work func()) {
	defer c.lock()()
	work()
}

func (c *cluster) fail(format string, args ...any) {
	if c.failure.CompareAndSwap(nil, new(fmt.Sprintf(format, args...))) {
		c.trace("FAILURE "+format, args...)
		c.report.captureStacks()
	}
}

// await fails unless a condition becomes true in time.
func (c *cluster) await(what string, timeout time.Duration, condition func() bool) {
	for began := time.Now(); c.failure.Load() == nil && !condition(); time.Sleep(time.Second / 4) {
		if time.Since(began) >= timeout {
			c.fail("waited %v for %s", timeout, what)
		}
	}
}

type random struct {
	mu     sync.Mutex
	source *rand.Rand
}

func newRandom(seed, stream uint64) *random {
	return &random{source: rand.New(rand.NewPCG(seed, stream))}
}

func (r *random) float() float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.Float64()
}

func (r *random) chance(p float64) bool { return r.float() < p }

func (r *random) upTo(most time.Duration) time.Duration {
	return 1 + time.Duration(r.float()*float64(most))
}

func pick[T any](r *random, from ...T) T { return from[int(r.float()*float64(len(from)))] }
