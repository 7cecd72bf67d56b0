package queue

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// flagsOfConfigs names the flag of each config of a queue's group.
var flagsOfConfigs = func() map[string]string {
	all := map[string]string{
		ConfigAttempts: "attempts", configLock: "lock", metadata.ConfigRetryBackoff: "backoff",
		metadata.ConfigRetryFactor: "backoff-factor", metadata.ConfigRetryMax: "backoff-max",
		metadata.ConfigRetryJitter: "backoff-jitter", metadata.ConfigShareTimeout: "timeout",
	}
	for _, r := range new(Limits).rows() {
		all[r.config] = r.flag
	}
	return all
}()

// Key returns the key with which a file writes a setting of a part, or "" if it writes the config.
func (p *Plan) Key(one *Part, name string) string {
	switch {
	case slices.ContainsFunc(one.wanted, func(s setting) bool { return s.key == name }):
	case one == &p.Group:
		return flagsOfConfigs[name]
	case one == &p.DeadLetters && name == metadata.ConfigRetentionMs &&
		// The default deletes no dead job, but the key with the same value would.
		(one.Action != ActionCreate || one.Settings[metadata.ConfigRetentionWaits] != ""):
		return "dead-letter-retention"
	}
	return ""
}

// Spell returns the value of a config as a file writes it after a result of Plan.Key.
func Spell(key, name, value string) string {
	ms, err := strconv.ParseInt(value, 10, 64)
	switch {
	case key == "":
		return value
	case name == metadata.ConfigShareBurst, name == metadata.ConfigShareWorkerWarning:
		return strconv.FormatBool(!isTrue(value))
	case err != nil, !strings.HasSuffix(name, ".ms"):
		return value
	case ms < 0 || ms > math.MaxInt64/int64(time.Millisecond):
		return "forever"
	}
	return flagvalue.SpanText(time.Duration(ms) * time.Millisecond)
}
