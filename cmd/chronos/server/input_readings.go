package server

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication/input"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A wait for a relay is a warning once it has outlasted a standby's takeover.
const inputNear, inputFailing = 15 * time.Second, time.Minute

// inputReadings reports the longest wait for a relay, and a source whose clock is wrong.
func inputReadings(byTopic map[string]input.Status) []condition.Reading {
	wait, skew := condition.Reading{Name: "input_wait"}, condition.Reading{Name: "input_clock"}
	longest := inputNear
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		s := byTopic[topic]
		if s.Wait >= longest {
			longest, wait = s.Wait, inputWaitReading(topic, s)
		}
		if s.Skew != 0 {
			skew.Level, skew.Summary = condition.Near, skewSummary(topic, s.Skew)
			skew.Remedy = "synchronize the clocks of Kafka's brokers and of this server; after an " +
				"outage, delays count from Kafka's time"
		}
	}
	return []condition.Reading{wait, skew}
}

func inputWaitReading(topic string, s input.Status) condition.Reading {
	cause, remedy := "has not copied all of its source", "ask that relay's log or /health why"
	if s.IsSilent {
		cause, remedy = "sends no reports", "start that relay, or read its log"
	}
	r := condition.Reading{
		Name: "input_wait", Level: condition.Near,
		Summary: fmt.Sprintf("the deliveries of topic %s have waited for %s, because the route %s %s",
			topic, flagvalue.ShortDuration(s.Wait.Round(time.Second)), s.Route, cause),
		Remedy: fmt.Sprintf("%s; to deliver without the cancellations that it has not copied, run: "+
			"chronos topic alter %s --default %s", remedy, topic, metadata.ConfigInputRoutes),
	}
	if s.Wait >= inputFailing {
		r.Level = condition.Failing
	}
	return r
}

func skewSummary(topic string, skew time.Duration) string {
	direction := "ahead of"
	if skew < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("the clock of the Kafka that feeds topic %s is at least %s %s this server's",
		topic, flagvalue.ShortDuration(skew.Abs().Round(100*time.Millisecond)), direction)
}
