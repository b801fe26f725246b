package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// dependsOnAZone reports whether voters in these zones lose their majority with one zone.
func dependsOnAZone(zones []zoneName) bool {
	votes := map[zoneName]int{}
	for _, zone := range zones {
		if votes[zone]++; 2*votes[zone] >= len(zones) {
			return true
		}
	}
	return false
}

func votingZones(members []member) (zones []zoneName) {
	for _, m := range members {
		if m.suffrage == voter {
			zones = append(zones, m.zone)
		}
	}
	return zones
}

func TestZonesDecideWhoVotes(t *testing.T) {
	const crowded, spread = "a voter @x #1, b voter @x #1, c voter @y #5, ", "a voter @x #1, b voter @y #1, "
	for _, row := range [][2]string{
		{"a voter @x #1, b voter @x #1, c voter @x #1, d replica @y, e replica @z", "ade/bc"},
		{crowded + "d replica @z", "acd/b"},
		{"a voter @x #2, b voter @x #1, c voter @y #5, d replica @z", "bcd/a"},
		{"a voter @x #2, b voter @x #2, c voter #1, d replica @z", "acd/b"},
		{crowded + "d replica @x, e replica @x, f replica @y, g @z", "abc/defg"},
		{crowded + "d replica @y", "abc/d"},
		{crowded + "d replica", "abc/d"},
		{crowded + "d replica @z fallback", "abc/d"},
		{crowded + "d replica @z client", "abc/"},
		{crowded + "d replica @z temporary", "abc/d"},
		{crowded + "d replica @z new", "abc/d"},
		{crowded + "d replica @z behind", "abc/d"},
		{"a voter @x, b voter @x, c voter @y down, d replica @z", "abc/d"},
		{"a voter @x, b voter @x, c voter @y behind, d replica @z", "abc/d"},
		{spread + "c voter @z #9, d replica @x #1", "abc/d"},
		{"a voter @y #1, b voter down #1, c voter @z #9, d replica @x #1", "abc/d"},
		{"a voter @y #1, b voter dead #1, c voter @z #9, d replica @x #1", "acd/"},
		{"a voter @y #1, b voter #1, c voter @z #9, d replica @x #1", "abd/c"},
		{spread + "c voter @z #9, d replica @z #1", "abd/c"},
		{spread + "c voter @z #9, d voter @x #5", "abc/d"},
		{spread + "c voter @z fallback, d replica @x", "abd/c"},
		{spread + "c voter @z dead, d replica @x", "abd/"},
		{spread + "c voter @x #9, d replica @z new #1", "abd/c"},
	} {
		if found, _ := settle(t, groupOf(row[0])); found != row[1] {
			t.Errorf("%s: %s, not %s", row[0], found, row[1])
		}
	}
}

func TestAFreeVoteGoesStraightToASteadySpareOfAZoneWithRoom(t *testing.T) {
	for given, wanted := range map[string]change{
		"c voter @z dead, d replica @x #2, e replica @z":         {promote, "e"},
		"c voter @z stopping, d replica @x #2, e replica @z":     {promote, "e"},
		"c voter @z stopping, d replica @x #2, e replica @z new": {promote, "d"},
	} {
		members := groupOf("a voter @x #1, b voter @y #1, " + given)
		if found := newMembership(members, 3, settleReplaceAfter).next(); found != wanted {
			t.Errorf("%s: %v, not %v", given, found, wanted)
		}
	}
}

func TestNoVoteMovesForAZoneWithoutAGain(t *testing.T) {
	for expect, given := range map[int]string{
		1: "a voter @x, b replica @y",
		2: "a voter @x, b voter @x, c replica @y",
		5: "a voter @x, b voter @x, c voter @y, d voter @y, e voter @z, f replica @Y, g replica @z",
	} {
		if found := newMembership(groupOf(given), expect, settleReplaceAfter).next(); found.action != "" {
			t.Errorf("%s: %v", given, found)
		}
	}
}

func TestAHealthyGroupEndsUpIndependentOfAnyZoneIfItCan(t *testing.T) {
	random := newRandom(1, 1)
	for range 10_000 {
		expect, all, usable := pick(random, 3, 5, 7), []string{}, map[string]int{}
		for i := range expect + pick(random, 1, 2, 3) {
			place, zone := "voter", pick(random, "x", "x", "x", "y", "y", "z", "w")
			if i >= expect {
				place = "replica"
			}
			usable[zone] = min(usable[zone]+1, expect/2)
			all = append(all, fmt.Sprintf("%c %s @%s #%d", 'a'+i, place, zone, pick(random, 1, 2, 3, 4)))
		}
		_, g := settleAt(t, groupOf(strings.Join(all, ", ")), expect)
		isPossible := usable["x"]+usable["y"]+usable["z"]+usable["w"] >= expect
		if g.voters() != expect || dependsOnAZone(votingZones(g.members)) == isPossible {
			t.Fatalf("%s: votes in %s", strings.Join(all, ", "), votingZones(g.members))
		}
	}
}

func TestAZoneAboveTheLimitCountsAsNone(t *testing.T) {
	for _, name := range []string{"a\n\"<b>", strings.Repeat("z", zoneMax), strings.Repeat("z", zoneMax+1)} {
		sent, _ := json.Marshal(serverStatus{Name: "a", Zone: zoneName(name)})
		var status serverStatus
		if len(name) > zoneMax {
			name = ""
		}
		if err := json.Unmarshal(sent, &status); err != nil || status.Name != "a" || status.Zone != zoneName(name) {
			t.Errorf("%s: %q, %v", sent, status.Zone, err)
		}
	}
}

func TestEachMemberListsTheZonesOfAllServers(t *testing.T) {
	zoneStory(t, "xyzx", func(c *cluster) {
		for _, m := range c.machines {
			answer, _ := m.process().app.handle(m.process().ctx, "servers", nil)
			full := answer.([]serverInfo)
			c.require("each zone", len(full) == 4 && !slices.ContainsFunc(full, func(each serverInfo) bool {
				return each.Zone != c.machineNamed(each.Name).zone
			}))
		}
	})
}
