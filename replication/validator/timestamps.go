package validator

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// checkTimestamps checks a batch's earliest and latest timestamp against the server's time. After a
// clock jump it is unknown whether the old or the new time is right, so timestamps that are valid
// by either are accepted. The same applies to a clock that a test has advanced.
func checkTimestamps(
	guard *clock.Guard, bounds [2]clock.UnixMs, cfg *metadata.TopicConfig, now clock.UnixMs,
) error {
	err := checkTimestampsAt(bounds, cfg, now)
	if err == nil {
		return nil
	}
	if c := clock.Unadvanced(guard); c != clock.Clock(guard) {
		// One batch may have records with either time.
		for _, ts := range bounds {
			one := [2]clock.UnixMs{ts, ts}
			err := checkTimestampsAt(one, cfg, now)
			if err != nil && checkTimestampsAt(one, cfg, clock.ToMs(c.Now())) != nil {
				return err
			}
		}
		return nil
	}
	if !guard.IsSkewed() {
		return err
	}
	s := guard.State()
	for _, at := range []time.Time{s.Wall, s.Wall.Add(-s.Offset)} {
		if checkTimestampsAt(bounds, cfg, clock.ToMs(at)) == nil {
			return nil
		}
	}
	return err
}

// checkTimestampsAt applies Kafka's message.timestamp.{before,after}.max.ms to the earliest and
// latest timestamp of a batch. It does not apply under LogAppendTime, where the producer's
// timestamps are replaced (LogValidator.validateTimestamp).
func checkTimestampsAt(bounds [2]clock.UnixMs, cfg *metadata.TopicConfig, now clock.UnixMs) error {
	if cfg.LogAppendTime {
		return nil
	}
	for _, ts := range bounds {
		if ts < 0 {
			continue // "No timestamp", which Kafka accepts.
		}
		if ahead := int64(ts - now); ahead > cfg.TimestampAfterMaxMs {
			return fmt.Errorf("%w: %d is %d ms in the future, %s is %d", ErrInvalidTimestamp,
				ts, ahead, metadata.ConfigTimestampAfterMax, cfg.TimestampAfterMaxMs)
		}
		if behind := int64(now - ts); behind > cfg.TimestampBeforeMaxMs {
			return fmt.Errorf("%w: %d is %d ms in the past, %s is %d", ErrInvalidTimestamp,
				ts, behind, metadata.ConfigTimestampBeforeMax, cfg.TimestampBeforeMaxMs)
		}
	}
	return nil
}
