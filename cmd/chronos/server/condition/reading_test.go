package condition

import (
	"encoding/json"
	"strings"
	"testing"
)

const gib = 1 << 30

func TestSpace(t *testing.T) {
	for _, c := range []struct {
		what        string
		space       Space
		level, held Level
	}{
		{"half free", Space{Free: 50 * gib, Total: 100 * gib}, Fine, Fine},
		{"a tenth and a bit", Space{Free: 11 * gib, Total: 100 * gib}, Fine, Near},
		{"less than a tenth", Space{Free: 9 * gib, Total: 100 * gib}, Near, Near},
		{"a hundredth of a large disk", Space{Free: 40 * gib, Total: 4000 * gib}, Fine, Fine},
		{"little of a large disk", Space{Free: 9 * gib, Total: 4000 * gib}, Near, Near},
		{"full", Space{Free: 4096, Total: 100 * gib}, Failing, Failing},
		{"hardly freed", Space{Free: 3 << 20, Total: 100 * gib}, Near, Failing},
		{"a quota is full", Space{Free: 50 * gib, Total: 100 * gib, Refused: true}, Failing, Failing},
		{"unknown", Space{}, Fine, Fine},
		{"unknown, and refused", Space{Refused: true}, Failing, Failing},
	} {
		if r := c.space.Reading(); r.Level != c.level || r.HoldLevel != c.held {
			t.Errorf("%s: %v, held at %v; want %v and %v", c.what, r.Level, r.HoldLevel, c.level, c.held)
		}
	}
}

func TestLimit(t *testing.T) {
	for _, c := range []struct {
		used, limit int64
		level, held Level
	}{
		{0, 100, Fine, Fine},
		{74, 100, Fine, Fine},
		{75, 100, Fine, Near},
		{80, 100, Near, Near},
		{95, 100, Near, Failing},
		{100, 100, Failing, Failing},
		{300, 100, Failing, Failing},
		{300, 0, Fine, Fine}, // no limit
	} {
		if r := (Limit{Used: c.used, Max: c.limit}).Reading(); r.Level != c.level || r.HoldLevel != c.held {
			t.Errorf("%d of %d: %v, held at %v; want %v and %v", c.used, c.limit, r.Level, r.HoldLevel, c.level, c.held)
		}
	}
	r := Limit{Used: 5 * gib / 2, Max: 3 * gib, Bytes: true, Suffix: "of memory are in use"}.Reading()
	if want := "2.5 GiB of 3.0 GiB of memory are in use"; r.Summary != want {
		t.Errorf("%q, want %q", r.Summary, want)
	}
}

func TestLevelsHaveNames(t *testing.T) {
	for level := Fine; level <= Stuck; level++ {
		text, err := json.Marshal(level)
		var back Level
		if err == nil {
			err = json.Unmarshal(text, &back)
		}
		if err != nil || back != level || strings.Trim(string(text), `"`) != level.String() {
			t.Errorf("%d becomes %s and %d: %v", level, text, back, err)
		}
	}
	var level Level
	if err := json.Unmarshal([]byte(`"bad"`), &level); err == nil {
		t.Error("an unknown level name was accepted")
	}
}
