package main

import (
	"bufio"
	"encoding/json"
	"math"
	"os"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// A request is one client operation, recorded while servers were being killed. A request without a
// response may have taken effect at any later time, or never.
type request struct {
	Client int    `json:"client"`
	Key    string `json:"key"`
	Write  bool   `json:"write"`
	Value  string `json:"value"`
	Sent   int64  `json:"sent"`
	Ended  int64  `json:"ended"` // 0: no response

	// A deletion writes "". A compare-and-set writes only if the key has the value Expected.
	Compares bool   `json:"-"`
	Expected string `json:"-"`
	Refused  bool   `json:"-"`
}

var register = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		keys := map[string][]porcupine.Operation{}
		for _, each := range history {
			key := each.Input.(request).Key
			keys[key] = append(keys[key], each)
		}
		var parts [][]porcupine.Operation
		for _, part := range keys {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		r := input.(request)
		if r.Refused {
			return true, state
		}
		if r.Compares && r.Expected != state {
			return r.Ended == 0, state
		}
		if r.Write {
			return true, r.Value
		}
		return r.Ended == 0 || r.Value == state, state
	},
}

func linearizable(requests []request) porcupine.CheckResult {
	var history []porcupine.Operation
	for _, r := range requests {
		ended := r.Ended
		if ended == 0 {
			ended = math.MaxInt64
		}
		history = append(history, porcupine.Operation{
			ClientId: r.Client, Input: r, Call: r.Sent, Return: ended,
		})
	}
	return porcupine.CheckOperationsTimeout(register, history, time.Minute)
}

func TestAStaleReadIsDetected(t *testing.T) {
	write := request{Key: "a", Write: true, Value: "1", Sent: 1, Ended: 2}
	if linearizable([]request{write, {Client: 1, Key: "a", Value: "1", Sent: 3, Ended: 4}}) !=
		porcupine.Ok {
		t.Fatal("a good history was refused")
	}
	if linearizable([]request{write, {Client: 1, Key: "a", Value: "", Sent: 3, Ended: 4}}) !=
		porcupine.Illegal {
		t.Fatal("an old answer was not noticed")
	}
}

// TestHistory checks a history that the tests with real servers have recorded.
func TestHistory(t *testing.T) {
	path := os.Getenv("GOSSIP_HISTORY")
	if path == "" {
		t.Skip("GOSSIP_HISTORY names no file")
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var requests []request
	for lines := bufio.NewScanner(file); lines.Scan(); {
		var r request
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			t.Fatal(err)
		}
		requests = append(requests, r)
	}
	if len(requests) == 0 {
		t.Fatal("the history is empty")
	}
	if result := linearizable(requests); result != porcupine.Ok {
		t.Fatalf("%d requests are not linearizable: %s", len(requests), result)
	}
}
