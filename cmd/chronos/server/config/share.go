package config

import (
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const shareSessionsMax = 1 << 20

const createDeadLetters = "errors-deadletterqueue-auto-create-topics"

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

func defaultShare() Share {
	l := metadata.DefaultShareLimits()
	s := Share{
		MaxSize: share.MaxSizeDefault, MaxSessions: dispatch.SessionsMaxDefault,
		DeadLetterPrefix: l.DeadLetterPrefix,
	}
	for i, b := range l.Numbers {
		for j, n := range []int64{b.Default, b.Min, b.Max} {
			if s.Numbers[i][j].count = n; strings.HasSuffix(metadata.ShareNumberDefs[i].Stem, ".ms") {
				s.Numbers[i][j] = shareNumber{time: milliseconds(n)}
			}
		}
	}
	return s
}

// eachNumber calls f for each Share.Numbers[i][j], with its Kafka config name, flag name and help
// text.
func eachNumber(f func(i, j int, name, flag, doc string)) {
	for i, def := range metadata.ShareNumberDefs {
		for j, doc := range []string{
			def.Doc, "minimum allowed share." + def.Stem + " of a group",
			"maximum allowed share." + def.Stem + " of a group",
		} {
			name := "group.share." + []string{"", "min.", "max."}[j] + def.Stem
			f(i, j, name, flagOfConfig(name), doc)
		}
	}
}

// flagOfConfig returns the name of the flag that is named after a config of Kafka.
func flagOfConfig(name string) string {
	return strings.ReplaceAll(strings.TrimSuffix(name, ".ms"), ".", "-")
}

func (s *Share) register(f *pflag.FlagSet) {
	eachNumber(func(i, j int, name, flag, doc string) {
		n, maximum := &s.Numbers[i][j], metadata.ShareNumberDefs[i].HardMax
		if strings.HasSuffix(name, ".ms") {
			f.Var(given(flagvalue.Duration(&n.time, time.Millisecond, milliseconds(maximum)), n), flag, doc)
		} else {
			f.Var(given(flagvalue.Integer(&n.count, 1, maximum), n), flag, doc)
		}
	})
	f.Var(flagvalue.Integer(&s.MaxSize, 1, groupSizeMax), "group-share-max-size",
		"maximum number of members in a share group")
	f.Var(flagvalue.Integer(&s.MaxSessions, 1, shareSessionsMax), "group-share-max-share-sessions",
		"maximum number of share sessions on this server; each fetching member uses one")
	f.Var(flagvalue.Optional(flagvalue.Text(&s.DeadLetterPrefix, "text")),
		"errors-deadletterqueue-topic-name-prefix",
		"required prefix of dead-letter topic names; empty allows any name")
	f.Var(flagvalue.Boolean(&s.CreateDeadLetters), createDeadLetters,
		"create a share group's dead-letter topic when the first dead letter is written")
	f.Lookup(createDeadLetters).NoOptDefVal = "true"
}

// Limits returns the defaults and the allowed ranges of the per-group configs.
func (s *Share) Limits() metadata.ShareLimits {
	l := metadata.DefaultShareLimits()
	l.DeadLetterPrefix = s.DeadLetterPrefix
	for i, n := range s.Numbers {
		l.Numbers[i] = metadata.Bounded{Default: n[0].value(), Min: n[1].value(), Max: n[2].value()}
		if l.Wide[i].Default = n[0].value(); n[1].isGiven {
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
