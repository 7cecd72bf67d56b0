package command

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestClockCommand(t *testing.T) {
	s := commandtest.New(t)
	run := func(line ...string) error { return s.Run(NewClock(s.Clock), line...) }
	for _, jump := range []time.Duration{0, 26*time.Hour + 30*time.Minute, -90 * time.Second} {
		s.Schedules.Jump(jump)
		for _, line := range []string{"", "-o json", "accept", "accept -o json"} {
			if err := run(strings.Fields(line)...); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
	for _, line := range []string{"accpt", "accept now", "accept --yes"} {
		if err := run(strings.Fields(line)...); err == nil {
			t.Errorf("%s succeeded, want an error", line)
		}
	}
	s.Golden("clock.txt")
}
