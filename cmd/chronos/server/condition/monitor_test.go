package condition

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// TestConditionLifecycle varies the usage of a limit of 100 over a day, and checks the log entries
// and the reported level.
func TestConditionLifecycle(t *testing.T) {
	var m Monitor
	for _, step := range []struct {
		at   time.Duration
		used int64
		line string // expected event, level and duration
		now  Level
	}{
		{0, 10, "", Fine},
		{5 * time.Second, 80, "begins near 0s", Near},
		{10 * time.Second, 76, "", Near}, // still above the clearing threshold
		{15 * time.Second, 81, "", Near},
		{20 * time.Second, 74, "", Fine}, // the level drops at once, but logging waits for clearDelay
		{25 * time.Second, 80, "", Near},
		{30 * time.Second, 100, "begins failing 5s", Failing},
		{35 * time.Second, 96, "", Failing},
		{40 * time.Second, 90, "", Near},
		{44 * time.Second, 90, "", Near},
		{45 * time.Second, 90, "eases near 20s", Near},
		{50 * time.Second, 100, "begins failing 25s", Failing},
		{29*time.Minute + 50*time.Second, 100, "", Failing},
		{30*time.Minute + 50*time.Second, 100, "lasts failing 30m25s", Failing},
		{30*time.Minute + 55*time.Second, 10, "", Fine},
		{31 * time.Minute, 10, "ends fine 30m25s", Fine},
		{32 * time.Minute, 10, "", Fine},
		{25 * time.Hour, 10, "", Fine},
	} {
		lines := m.Update(step.at, []Reading{Limit{Name: "things", Used: step.used, Max: 100}.Reading()})
		got := ""
		for _, l := range lines {
			event := [...]string{"begins", "lasts", "eases", "ends"}[l.Event]
			got += fmt.Sprintf("%s %s %s", event, l.Level, l.Duration)
		}
		if got != step.line || m.Levels()["things"] != step.now {
			t.Errorf("%v, %d used: line %q, level %v; want %q and %v",
				step.at, step.used, got, m.Levels()["things"], step.line, step.now)
		}
	}
}

// TestNothingFlaps moves the usage up and down across its threshold for an hour.
func TestNothingFlaps(t *testing.T) {
	var m Monitor
	lines := 0
	for at := time.Duration(0); at < time.Hour; at += 5 * time.Second {
		used := int64(60 + at/(5*time.Second)%2*60) // 60, 120, 60, ...
		lines += len(m.Update(at, []Reading{Limit{Name: "things", Used: used, Max: 100}.Reading()}))
	}
	if lines > 3 { // the first entry and a reminder every half hour
		t.Errorf("%d lines in an hour", lines)
	}
}

// TestStuckIsDelayed checks that a condition becomes Stuck only after stuckDelay of uninterrupted
// Stuck readings.
func TestStuckIsDelayed(t *testing.T) {
	var m Monitor
	began := time.Hour
	for _, step := range []struct {
		after time.Duration
		read  Level
		want  Level
	}{
		{0, Stuck, Failing},
		{50 * time.Second, Stuck, Failing},
		{55 * time.Second, Failing, Failing}, // restarts the delay
		{114 * time.Second, Stuck, Failing},
		{116 * time.Second, Stuck, Stuck},
		{117 * time.Second, Fine, Fine},
	} {
		m.Update(began+step.after, []Reading{{Name: "one", Level: step.read}})
		if got := m.Levels()["one"]; got != step.want {
			t.Errorf("after %v: %v, want %v", step.after, got, step.want)
		}
	}
}

func TestTheWorstComesFirst(t *testing.T) {
	var m Monitor
	m.Update(0, []Reading{
		{Name: "a", Level: Near}, {Name: "b"}, {Name: "c", Level: Failing}, {Name: "d", Level: Near},
	})
	m.Update(1, []Reading{{Name: "b"}}) // conditions without a reading keep their state
	var names []string
	for _, c := range m.Active() {
		names = append(names, c.Name)
	}
	if want := []string{"c", "a", "d"}; !slices.Equal(names, want) {
		t.Errorf("%q, want %q", names, want)
	}
}
