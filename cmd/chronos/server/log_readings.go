package server

import (
	"fmt"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/logqueue"
)

// logStallMin is how long a write to the log's output takes before it counts as blocked.
const logStallMin = 5 * time.Second

// logOutputReading reports a log that does not reach its reader. It must not be called
// concurrently.
func (s *Server) logOutputReading(now time.Duration) condition.Reading {
	stats := s.o.LogQueue.Check()
	return logReading(stats, s.droppedLines.update(stats.Dropped, now, false))
}

// logReading never has the level Stuck, because a new process would get the same output.
func logReading(s logqueue.Stats, hasJustDropped bool) condition.Reading {
	r := condition.Reading{
		Name:   "log_output",
		Remedy: "check what reads the server's standard error, such as journald or a log driver",
	}
	var problems []string
	if s.Stall >= logStallMin {
		problems = append(problems, "the log's output has been blocked for "+
			flagvalue.ShortDuration(s.Stall.Round(time.Second)))
	}
	if s.IsLosing || hasJustDropped {
		problems = append(problems, fmt.Sprintf("log lines are being dropped (%d so far)", s.Dropped))
	}
	if len(problems) == 0 {
		return r
	}
	r.Level = condition.Near
	if s.Stall >= logStallMin && s.Waiting > 0 {
		r.Level, problems = condition.Failing, append(problems, "requests wait for their audit lines")
	}
	r.Summary = strings.Join(problems, ", and ")
	return r
}

// logLevelNotes reminds operators of a level that they have changed for an incident.
func (s *Server) logLevelNotes() []health.Note {
	changed := s.o.LogLevels.Changed()
	if len(changed) == 0 {
		return nil
	}
	return []health.Note{{
		Name: "log_level",
		Summary: fmt.Sprintf("broker %d logs with %s until it restarts", s.config.NodeID,
			strings.Join(changed, ", ")),
		Remedy: "to undo that, run: chronos cluster log-level " + s.config.LogLevel,
	}}
}
