package main

import (
	"bufio"
	"io"
	"log"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/serf/serf"
)

// runSerf is the twin of bench/peers/serf_node.py, which describes its input and output.
func runSerf() error {
	events := make(chan serf.Event, 1<<16)
	config := serf.DefaultConfig()
	config.NodeName = "node"
	config.EventCh = events
	config.Logger = log.New(io.Discard, "", 0)
	config.ProtocolVersion = 4
	pool := config.MemberlistConfig
	pool.BindAddr, pool.BindPort, pool.AdvertiseAddr = "127.0.0.1", 0, "127.0.0.1"
	pool.Logger = config.Logger
	pool.EnableCompression = false
	pool.HandoffQueueDepth = 1 << 20
	pool.ProbeInterval, pool.GossipInterval, pool.PushPullInterval = time.Hour, time.Hour, 0
	node, err := serf.Create(config)
	if err != nil {
		return err
	}
	var members, userEvents atomic.Int64
	go func() {
		for event := range events {
			switch event := event.(type) {
			case serf.MemberEvent:
				members.Add(int64(len(event.Members)))
			case serf.UserEvent:
				userEvents.Add(1)
			}
		}
	}()
	print(map[string]any{"port": node.LocalMember().Port})
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		switch lines.Text() {
		case "members":
			node.Members()
		case "query":
			wanted := map[string]string{"role": "^web$"}
			query, err := node.Query("q", nil, &serf.QueryParam{FilterTags: wanted, Timeout: time.Second})
			if err != nil {
				return err
			}
			query.Close()
		}
		print(map[string]any{"members": members.Load(), "events": userEvents.Load()})
	}
	return nil
}
