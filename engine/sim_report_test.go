package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/pprof"
	"sync"
	"testing"
	"time"
)

// What a failed seed leaves behind, because it may never fail again.

var simReports = flag.String("sim.reports", "../build/ci", "the folder for the reports of failed seeds")

type report struct {
	mu     sync.Mutex
	trace  bytes.Buffer
	stacks bytes.Buffer
}

func (c *cluster) trace(format string, args ...any) {
	line := fmt.Sprintf("%9.4f %s\n", time.Since(c.began).Seconds(), fmt.Sprintf(format, args...))
	if *simTrace {
		fmt.Print(line)
	}
	c.report.mu.Lock()
	defer c.report.mu.Unlock()
	c.report.trace.WriteString(line)
}

func (r *report) captureStacks() {
	r.mu.Lock()
	defer r.mu.Unlock()
	pprof.Lookup("goroutine").WriteTo(&r.stacks, 2)
}

// save returns a sentence with the path of the report, or else the report itself.
func (r *report) save(seed uint64) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := fmt.Appendf(nil, "%s\n%s", &r.trace, &r.stacks)
	path, err := filepath.Abs(filepath.Join(*simReports, fmt.Sprintf("raft-seed-%d-%d.log", seed, time.Now().UnixMicro())))
	if err = errors.Join(err, os.MkdirAll(*simReports, 0o755), os.WriteFile(path, text, 0o644)); err != nil {
		return fmt.Sprintf("The report cannot be saved: %s\n%s", err, text)
	}
	return "The trace and the stacks are in " + path
}

func TestAFailedSeedSavesItsTraceAndTheStacksOfItsEngines(t *testing.T) {
	if os.Getenv("GOSSIP_FAILING_SEED") != "" {
		story(t, 3, 0, func(c *cluster) { c.fail("on purpose") })
		return
	}
	if testing.Short() {
		t.Skip("-short leaves the simulation out")
	}
	t.Setenv("GOSSIP_FAILING_SEED", "1")
	folder := t.TempDir()
	output, _ := exec.Command(os.Args[0], "-test.run="+t.Name(), "-sim.reports="+folder).CombinedOutput()
	paths, _ := filepath.Glob(filepath.Join(folder, "*"))
	if len(paths) != 1 || !bytes.Contains(output, []byte(paths[0])) {
		t.Fatalf("the output names none of %v:\n%s", paths, output)
	}
	saved, _ := os.ReadFile(paths[0])
	for _, text := range []string{"election won", "FAILURE on purpose", "leaderLoop"} {
		if !bytes.Contains(saved, []byte(text)) {
			t.Errorf("the report lacks %q", text)
		}
	}
}
