package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// Zones in the simulation: their faults, their checks and their stories.

// loseZone cuts the links between one zone and the others.
func loseZone(m *machine, length time.Duration) {
	m.holdLinks(length, func(from, to *machine) bool { return (from.zone == m.zone) != (to.zone == m.zone) })
}

func crashZone(m *machine, length time.Duration) {
	for _, each := range m.machines {
		if each.zone == m.zone {
			crashOne(each, m.plan.upTo(length))
		}
	}
}

func (c *cluster) machineNamed(name string) *machine { return c.machines[name[0]-'a'] }

func (c *cluster) zonesOf(names []string) (zones []zoneName) {
	for _, name := range names {
		zones = append(zones, c.machineNamed(name).zone)
	}
	return zones
}

// checkDemotion reads a line of a leader's log. If the leader demotes a sound voter, the others must
// not depend on a zone, unless they would with any other choice. One such choice undoes the promotion.
func (p *process) checkDemotion(line string) {
	name, isDemotion := strings.CutPrefix(line, string(demote)+` name="`)
	if !isDemotion || !p.zonesDecide || !p.machineNamed(name).isSoundFor(p.machine) {
		return
	}
	voters := p.app.server.state().Voters
	isSafeWithout := func(name string) bool {
		return !dependsOnAZone(p.zonesOf(slices.DeleteFunc(slices.Clone(voters), func(v string) bool { return v == name })))
	}
	if name = name[:1]; !isSafeWithout(name) && slices.ContainsFunc(voters, isSafeWithout) {
		p.fail("two or more votes share a zone needlessly: %s leaves %s in %s", name, voters, p.zonesOf(voters))
	}
}

// isSoundFor reports whether a leader has had no reason to replace this machine lately.
func (m *machine) isSoundFor(leader *machine) bool {
	const lately = simReplaceAfter
	p := m.process()
	if m.restarting.Load() || !p.serving.Load() || time.Since(p.app.server.started) < lately {
		return false
	}
	defer m.lock()()
	return time.Since(m.links[m.index][leader.index].heldUntil) > lately &&
		time.Since(m.links[leader.index][m.index].heldUntil) > lately
}

// checkSpread requires that the group stops depending on a zone, if its machines allow that.
func (c *cluster) checkSpread() {
	usable, total := map[zoneName]int{}, 0
	for _, m := range c.machines {
		if usable[m.zone]++; usable[m.zone] <= c.expect/2 {
			total++
		}
	}
	c.await("votes that depend on no zone", recoveryMax, func() bool {
		voters := strings.Split(c.voters(), "")
		return total < c.expect || (len(voters) == c.expect && !dependsOnAZone(c.zonesOf(voters)))
	})
}

// zoneStory plays with the voters a, b and c, and with spares. Each letter is the zone of one machine.
func zoneStory(t *testing.T, zones string, play func(c *cluster)) {
	simulate(t, *simFirst, func(c *cluster) {
		c.zonesDecide = true
		for _, zone := range zones {
			c.addMachineIn(zoneName(zone))
		}
		c.awaitWrite(c.machines[len(zones)-1], 20*time.Second)
		time.Sleep(3 * time.Second)
		play(c)
	})
}

func (c *cluster) addMachineIn(zone zoneName) *machine {
	m := c.addMachine()
	m.zone = zone
	m.boot()
	return m
}

func TestVotersSpreadOverZonesAndSurviveTheLossOfEach(t *testing.T) {
	for _, roundTrip := range []time.Duration{0, 280 * time.Millisecond} {
		zoneStory(t, "xxxyyz", func(c *cluster) {
			c.slowLinks(roundTrip, 100)
			for _, lost := range "afd" {
				c.checkSpread()
				c.awaitWrite(c.lastLeader(), 0) // the leader lists a demotion before the other voters have stored it
				m := c.machineNamed(string(lost))
				loseZone(m, 6*simReplaceAfter)
				other := slices.IndexFunc(c.machines, func(each *machine) bool { return each.zone != m.zone })
				c.awaitWrite(c.machines[other], 4*simReplaceAfter)
				time.Sleep(6 * simReplaceAfter)
			}
			c.checkSpread()
		})
	}
}

func TestAMoveForAZoneSkipsAFlappingSpareAndNeedsNoElection(t *testing.T) {
	zoneStory(t, "xxy", func(c *cluster) {
		spare, term := c.addMachineIn("z"), c.leadingServer().state().Term
		for range 3 {
			time.Sleep(2 * simReplaceAfter)
			loseZone(spare, simReplaceAfter)
			time.Sleep(simReplaceAfter)
		}
		c.requireLogged(string(promote), 0)
		c.checkSpread()
		c.requireLogged(string(promote), 1)
		c.require("the same term", c.leadingServer().state().Term == term)
	})
}

// The spare b is senior to d, and the next leader never learns the zone of a.
func TestTheGroupSurvivesAZoneWhoseMachinesFailSecondsApart(t *testing.T) {
	zoneStory(t, "xxyz", func(c *cluster) {
		c.checkSpread()
		c.require("a leads, and b is a spare", c.leadingServer().name == "a" && c.voters() == "acd")
		c.machineNamed("a").vanish()
		c.awaitWrite(c.machineNamed("c"), 4*simReplaceAfter)
		time.Sleep(simReplaceAfter / 2)
		c.machineNamed("b").vanish()
		c.awaitWrite(c.machineNamed("c"), 4*simReplaceAfter)
	})
}
