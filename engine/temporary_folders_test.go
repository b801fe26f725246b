package main

import "testing"

func TestTheLastingFolderOfAFallbackCountsAsLasting(t *testing.T) {
	const fallbacks = "a voter fallback #1, b voter fallback #1, "
	const temporary = "a voter temporary #1, b voter temporary #1, "
	for given, wanted := range map[string]string{
		fallbacks + "c voter fallback #1, d replica temporary":                  "abc/d",
		fallbacks + "c replica fallback #1, d voter temporary #9":               "abc/d",
		fallbacks + "c voter fallback dead, d replica temporary":                "abd/",
		fallbacks + "c voter fallback stopping, d replica temporary":            "abd/c",
		"a voter, b voter, c voter fallback, d replica temporary, e replica":    "abe/cd",
		temporary + "c voter temporary #1, d replica fallback":                  "abc/d",
		temporary + "c voter temporary fallback, d replica temporary, e client": "abd/c",
	} {
		if found, _ := settle(t, groupOf(given)); found != wanted {
			t.Errorf("%s: %s, not %s", given, found, wanted)
		}
	}
}
