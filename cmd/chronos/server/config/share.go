package config

import (
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const shareSessionsMax = 1 << 20

// Share are the settings of share groups. Flags are named as Kafka's broker configs, as those of
// Consumer are.
type Share struct {
	// Numbers are each one's default, minimum and maximum.
	Numbers           [metadata.ShareNumbers][3]shareNumber
	MaxSize           int64
	MaxSessions       int64
	DeadLetterPrefix  string
	CreateDeadLetters bool // their topics
}

// shareNumber is a time or a count.
type shareNumber struct {
	time  time.Duration
	count int64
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

// eachNumber calls f with the Kafka name, the flag and the help of each.
func eachNumber(f func(i, j int, name, flag, doc string)) {
	for i, def := range metadata.ShareNumberDefs {
		for j, doc := range []string{
			def.Doc, "the least that share." + def.Stem + " of a group may be",
			"the most that share." + def.Stem + " of a group may be",
		} {
			name := "group.share." + []string{"", "min.", "max."}[j] + def.Stem
			f(i, j, name, strings.ReplaceAll(strings.TrimSuffix(name, ".ms"), ".", "-"), doc)
		}
	}
}

func (s *Share) register(f *pflag.FlagSet) {
	eachNumber(func(i, j int, name, flag, doc string) {
		n, most := &s.Numbers[i][j], metadata.ShareNumberDefs[i].Most
		if strings.HasSuffix(name, ".ms") {
			f.Var(flagvalue.Duration(&n.time, time.Millisecond, milliseconds(most)), flag, doc)
		} else {
			f.Var(flagvalue.Integer(&n.count, 1, most), flag, doc)
		}
	})
	f.Var(flagvalue.Integer(&s.MaxSize, 1, groupSizeMax), "group-share-max-size",
		"most members of a share group")
	f.Var(flagvalue.Integer(&s.MaxSessions, 1, shareSessionsMax), "group-share-max-share-sessions",
		"most members of all share groups that fetch from this server")
	f.Var(flagvalue.Optional(flagvalue.Text(&s.DeadLetterPrefix, "text")),
		"errors-deadletterqueue-topic-name-prefix",
		"how the names of dead-letter topics have to begin; empty allows any")
	const create = "errors-deadletterqueue-auto-create-topics"
	f.Var(flagvalue.Boolean(&s.CreateDeadLetters), create,
		"create a share group's dead-letter topic when its first record dies")
	f.Lookup(create).NoOptDefVal = "true"
}

// Limits are the defaults and bounds of what is configured for single groups.
func (s *Share) Limits() metadata.ShareLimits {
	l := metadata.ShareLimits{DeadLetterPrefix: s.DeadLetterPrefix}
	for i, n := range s.Numbers {
		l.Numbers[i] = metadata.Bounded{Default: n[0].value(), Min: n[1].value(), Max: n[2].value()}
	}
	return l
}

// brokerConfigs are the settings under Kafka's names.
func (s *Share) brokerConfigs() []api.BrokerConfig {
	d := defaultShare()
	out := []api.BrokerConfig{
		{
			Name: "group.share.assignors", Type: metadata.ConfigList, Value: share.Assignor,
			Doc: "The one assignor of share groups.",
		},
		{
			Name: "group.share.max.size", Type: metadata.ConfigInt,
			Value: strconv.FormatInt(s.MaxSize, 10), Set: s.MaxSize != d.MaxSize,
			Doc: "Most members of a share group (--group-share-max-size).",
		},
		{
			Name: "group.share.max.share.sessions", Type: metadata.ConfigInt,
			Value: strconv.FormatInt(s.MaxSessions, 10), Set: s.MaxSessions != d.MaxSessions,
			Doc: "Most share sessions at this server (--group-share-max-share-sessions).",
		},
		{
			Name: "errors.deadletterqueue.topic.name.prefix", Type: metadata.ConfigString,
			Value: s.DeadLetterPrefix, Set: s.DeadLetterPrefix != d.DeadLetterPrefix,
			Doc: "How the names of dead-letter topics begin (--errors-deadletterqueue-topic-name-prefix).",
		},
		{
			Name: "errors.deadletterqueue.auto.create.topics.enable", Type: metadata.ConfigBoolean,
			Value: strconv.FormatBool(s.CreateDeadLetters), Set: s.CreateDeadLetters,
			Doc: "Whether dead-letter topics are created (--errors-deadletterqueue-auto-create-topics).",
		},
	}
	for bound, ms := range map[string]string{"": "1000", "min.": "0", "max.": "15000"} {
		out = append(out, api.BrokerConfig{
			Name: "group.share." + bound + "assignment.interval.ms", Type: metadata.ConfigInt, Value: ms,
			Doc: "Without effect: the partitions of share groups are assigned at once.",
		})
	}
	eachNumber(func(i, j int, name, flag, doc string) {
		out = append(out, api.BrokerConfig{
			Name: name, Type: metadata.ConfigInt, Value: strconv.FormatInt(s.Numbers[i][j].value(), 10),
			Set: s.Numbers[i][j] != d.Numbers[i][j],
			Doc: strings.ToUpper(doc[:1]) + doc[1:] + " (--" + flag + ").",
		})
	})
	return out
}
