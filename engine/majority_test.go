package main

import (
	"testing"
	"time"
	"unsafe"
)

// ledFor returns a majority with a leader in each second from `start` on.
func ledFor(start time.Time, seconds int) (*majority, time.Time) {
	m, now := &majority{}, start
	for n := range seconds + 1 {
		now = start.Add(time.Duration(n) * time.Second)
		m.extend(now, now)
	}
	return m, now
}

func TestAnElectionIsNoOutageButALongerGapIs(t *testing.T) {
	m, now := ledFor(time.Now(), 100)
	now = now.Add(5 * time.Second)
	if m.extend(now, now); m.ages(now).Since != 105*time.Second {
		t.Fatal(m.ages(now))
	}
	now = now.Add(outageMin + time.Second)
	if m.ages(now) != (majorityAges{}) {
		t.Fatal(m.ages(now))
	}
	if m.extend(now, now); m.ages(now.Add(time.Second)).Since != time.Second {
		t.Fatal(m.ages(now))
	}
}

// withWallClockStep returns `t` as time.Now reports it after a step of the wall clock.
func withWallClockStep(t time.Time, step time.Duration) time.Time {
	stepped := t.Add(step)
	(*struct { // the time package cannot move only one of its two readings
		wall      uint64
		monotonic time.Duration
	})(unsafe.Pointer(&stepped)).monotonic -= step
	return stepped
}

func TestAClockThatIsSetBackIsNoOutageButASuspendIs(t *testing.T) {
	for step, want := range map[time.Duration]time.Duration{
		-time.Hour: 120 * time.Second, time.Hour: 19 * time.Second,
	} {
		m, now := ledFor(time.Now(), 100)
		now = withWallClockStep(now, step)
		for range 20 {
			now = now.Add(time.Second)
			m.extend(now, now)
		}
		if got := m.ages(now).Since; got != want {
			t.Errorf("after a step of %s: %s, not %s", step, got, want)
		}
	}
}

func TestARestartedServerTakesOverTheTimeOfItsGroup(t *testing.T) {
	group, now := ledFor(time.Now(), 100)
	restarted := &majority{}
	if restarted.merge(group.ages(now), now, now); restarted.ages(now) != group.ages(now) {
		t.Fatal(restarted.ages(now))
	}
}

func TestAnAnswerFromBeforeAPauseDoesNotHideTheOutage(t *testing.T) {
	group, asked := ledFor(time.Now(), 100)
	paused, resumed := ledFor(asked.Add(time.Hour), 1)
	if paused.merge(group.ages(asked), asked, resumed); paused.ages(resumed).Since != time.Second {
		t.Fatal(paused.ages(resumed))
	}
}

func TestAClockThatWasSetBackDoesNotMakeARecoveryYoungerThanItsGroup(t *testing.T) {
	ident := identity{Recovered: map[string]time.Time{"old": time.Now().Add(24 * time.Hour)}}
	if age := recoveryAges(ident, majorityAges{Since: time.Hour})["old"]; age != time.Hour {
		t.Fatal(age)
	}
}

func TestARecoveredBackupDoesNotTakeTheAddressOfItsOriginal(t *testing.T) {
	own := &bootstrapper{id: "own", ident: identity{Group: "live"}}
	n := &network{bootstrapper: own, peers: map[string]peer{}, listed: map[string]time.Time{}}
	drill := peer{ID: "x", Name: "drill", Group: "recovered", Alive: true}
	original := peer{ID: "x", Name: "b", Group: "live", Alive: true}
	n.updatePeers([]peer{drill})
	if n.updatePeers([]peer{drill, original}); n.peers["x"] != original {
		t.Fatal(n.peers)
	}
}
