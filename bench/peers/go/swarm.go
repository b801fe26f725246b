package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	pollEvery = 50 * time.Millisecond
	patience  = 30 * time.Second
	restTime  = 5 * time.Second
)

func cpuSeconds() float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}

// memberEvents counts the nodes that have seen one member join and leave. A node's number of
// members cannot show a death: the node may not have heard of some other member yet.
type memberEvents struct {
	name          string
	joins, leaves atomic.Int32
}

func (events *memberEvents) NotifyJoin(node *memberlist.Node) {
	if node.Name == events.name {
		events.joins.Add(1)
	}
}

func (events *memberEvents) NotifyLeave(node *memberlist.Node) {
	if node.Name == events.name {
		events.leaves.Add(1)
	}
}

func (*memberEvents) NotifyUpdate(*memberlist.Node) {}

func allSeeAll(nodes []*memberlist.Memberlist) bool {
	for _, node := range nodes {
		if node.NumMembers() != len(nodes) {
			return false
		}
	}
	return true
}

// waitFor polls until done is true, or patience ends: seconds since start.
func waitFor(done func() bool, start time.Time) float64 {
	for !done() && time.Since(start) < patience {
		time.Sleep(pollEvery)
	}
	return time.Since(start).Seconds()
}

// runSwarm lets so many nodes with LAN timing join the first of them, and kills one.
func runSwarm(text string) any {
	count, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	nodes := make([]*memberlist.Memberlist, count)
	dead, events := count/2, &memberEvents{}
	for i := range nodes {
		config := memberlist.DefaultLANConfig()
		config.Name = fmt.Sprintf("node-%03d", i)
		config.BindAddr = "127.0.0.1"
		config.BindPort = 0
		config.AdvertiseAddr = "127.0.0.1"
		config.AdvertisePort = 0
		config.Logger = log.New(io.Discard, "", 0)
		if i == dead {
			events.name = config.Name
		} else {
			config.Events = events
		}
		if nodes[i], err = memberlist.Create(config); err != nil {
			log.Fatal(err)
		}
	}
	first := []string{nodes[0].LocalNode().Address()}
	start, cpu := time.Now(), cpuSeconds()
	for _, node := range nodes[1:] {
		if _, err := node.Join(first); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
	result := map[string]float64{"joined": waitFor(func() bool { return allSeeAll(nodes) }, start)}
	result["joined_cpu"] = cpuSeconds() - cpu
	cpu = cpuSeconds()
	time.Sleep(restTime)
	result["rest_cpu"] = (cpuSeconds() - cpu) / restTime.Seconds()
	start, cpu = time.Now(), cpuSeconds()
	if err := nodes[dead].Shutdown(); err != nil {
		log.Fatal(err)
	}
	result["first"] = waitFor(func() bool { return events.leaves.Load() > 0 }, start)
	result["all"] = waitFor(func() bool { return events.leaves.Load() == events.joins.Load() }, start)
	result["death_cpu"] = cpuSeconds() - cpu
	return result
}
