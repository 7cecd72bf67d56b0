package config

import (
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Share holds the settings of share groups. The flags are named after Kafka's broker configs.
type Share struct {
	// Numbers holds the default, minimum and maximum of each numeric setting.
	Numbers           [metadata.ShareNumbers][3]shareNumber
	MaxSize           int64
	MaxSessions       int64
	DeadLetterPrefix  string
	CreateDeadLetters bool // create missing dead-letter topics
}

// shareNumber is either a duration or a count. The other field is zero.
type shareNumber struct {
	time    time.Duration
	count   int64
	isGiven bool // the operator has set it, if only to its default
}

// given makes v note in n that it has been set.
func given[T any](v *flagvalue.Value[T], n *shareNumber) *flagvalue.Value[T] {
	parse := v.Parse
	v.Parse = func(text string) (T, error) {
		n.isGiven = true
		return parse(text)
	}
	return v
}

func (n shareNumber) value() int64 { return n.time.Milliseconds() + n.count }

// numberFlags returns the flags for the default, minimum and maximum of each numeric setting.
func (s *Share) numberFlags() (all []setting) {
	for i, b := range metadata.DefaultShareLimits().Numbers {
		def := metadata.ShareNumberDefs[i]
		for j, one := range []struct {
			prefix, help string
			initial      int64
		}{
			{"", def.Doc, b.Default},
			{"min.", "minimum allowed share." + def.Stem + " of a group", b.Min},
			{"max.", "maximum allowed share." + def.Stem + " of a group", b.Max},
		} {
			n, name := &s.Numbers[i][j], "group.share."+one.prefix+def.Stem
			if strings.HasSuffix(name, ".ms") {
				v := flagvalue.Duration(&n.time, time.Millisecond, milliseconds(def.HardMax))
				all = append(all, newFlag(flagOfConfig(name), given(v, n), one.help).
					preset(milliseconds(one.initial)).config(name, asInt))
			} else {
				v := flagvalue.Integer(&n.count, 1, def.HardMax)
				all = append(all, newFlag(flagOfConfig(name), given(v, n), one.help).
					preset(one.initial).config(name, asInt))
			}
		}
	}
	return all
}

// flagOfConfig returns the name of the flag that is named after a config of Kafka.
func flagOfConfig(name string) string {
	return strings.ReplaceAll(strings.TrimSuffix(name, ".ms"), ".", "-")
}

// Limits returns the defaults and the allowed ranges of the per-group configs.
func (s *Share) Limits() metadata.ShareLimits {
	l := metadata.DefaultShareLimits()
	l.DeadLetterPrefix = s.DeadLetterPrefix
	for i, n := range s.Numbers {
		l.Numbers[i] = metadata.Bounded{Default: n[0].value(), Min: n[1].value(), Max: n[2].value()}
		l.Wide[i].Default = n[0].value()
		if n[1].isGiven {
			l.Wide[i].Min = n[1].value()
		}
		if n[2].isGiven {
			l.Wide[i].Max = n[2].value()
		}
	}
	return l
}

// fixedShareConfigs returns the broker configs of share groups that no flag sets.
func fixedShareConfigs() []api.BrokerConfig {
	out := []api.BrokerConfig{{
		Name: "group.share.assignors", Type: metadata.ConfigList, Value: share.Assignor,
		Doc: "The only assignor of share groups.",
	}}
	for bound, ms := range map[string]string{"": "1000", "min.": "0", "max.": "15000"} {
		out = append(out, api.BrokerConfig{
			Name: "group.share." + bound + "assignment.interval.ms", Type: metadata.ConfigInt, Value: ms,
			Doc: "Has no effect: the partitions of share groups are assigned immediately.",
		})
	}
	return out
}
