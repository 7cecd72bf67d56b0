package metadata

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// Names of the configs of share groups that are no ShareNumber. Topics have those of retries too.
const (
	ConfigShareOffsetReset = "share.auto.offset.reset"
	ConfigShareIsolation   = "share.isolation.level"
	ConfigShareRenew       = "share.renew.acknowledge.enable"
	ConfigDeadLetterTopic  = "errors.deadletterqueue.topic.name"
	ConfigDeadLetterCopy   = "errors.deadletterqueue.copy.record.enable"

	ConfigRetryBackoff = "chronos.share.retry.backoff.ms"
	ConfigRetryFactor  = "chronos.share.retry.backoff.factor"
	ConfigRetryMax     = "chronos.share.retry.backoff.max.ms"
	ConfigRetryJitter  = "chronos.share.retry.backoff.jitter"
)

// ShareNumber is a config of share groups for which the server has a default and bounds.
type ShareNumber int

// The numbers.
const (
	ShareSessionTimeout ShareNumber = iota
	ShareHeartbeatInterval
	ShareLockDuration
	ShareDeliveryLimit
	ShareRecordLocks
	ShareNumbers // how many there are
)

// Bounded is a default, and the bounds of what a group may have in its place.
type Bounded struct{ Default, Min, Max int64 }

// ShareNumberDef is what is known of a ShareNumber.
type ShareNumberDef struct {
	// Stem follows "share." in the name of a group's config, and "group.share.", "group.share.min."
	// and "group.share.max." in those of the server.
	Stem   string
	Doc    string
	Kafkas Bounded // as in Kafka 4.4
	Most   int64   // that can work
}

// ShareNumberDefs has a row for each.
var ShareNumberDefs = [ShareNumbers]ShareNumberDef{
	ShareSessionTimeout: {
		"session.timeout.ms", "how long a member of a share group may be silent",
		Bounded{45_000, 45_000, 60_000},
		dayMs,
	},
	ShareHeartbeatInterval: {
		"heartbeat.interval.ms", "how often the members of a share group send heartbeats",
		Bounded{5000, 5000, 15_000},
		dayMs,
	},
	ShareLockDuration: {
		"record.lock.duration.ms", "how long a member has a record before it goes to another",
		Bounded{30_000, 15_000, 60_000},
		dayMs,
	},
	ShareDeliveryLimit: {
		"delivery.count.limit", "how often a record is handed out before it is archived",
		Bounded{5, 2, 10},
		math.MaxInt16 - 1,
	},
	ShareRecordLocks: {
		"partition.max.record.locks", "how many records of a partition a share group's members may hold",
		Bounded{2000, 100, 4000},
		100_000,
	},
}

const (
	dayMs = 24 * 60 * 60 * 1000
	// retryMaxMs and retryFactorMax keep a due time far from overflowing.
	retryMaxMs     = 365 * dayMs
	retryFactorMax = 1000
	// shareLevel is the feature level that knows the configs of this file.
	shareLevel = 2
)

// Retry says when a record comes again that a member of a share group has failed on.
type Retry struct {
	BackoffMs, MaxMs int64
	Factor, Jitter   float64
}

// retryConfigs are those of topics. Groups have the same, without defaults of their own.
var retryConfigs = []ConfigDef{
	{
		Name: ConfigRetryFactor, Type: ConfigDouble, Default: "2.0", level: shareLevel,
		Doc: "By how much each wait for a retry is longer than the one before.",
		check: func(v value) string {
			if v.real < 1 || v.real > retryFactorMax {
				return fmt.Sprintf("Value must be from 1 to %d", retryFactorMax)
			}
			return ""
		},
		store: func(c *TopicConfig, v value) { c.Retry.Factor = v.real },
	},
	{
		Name: ConfigRetryJitter, Type: ConfigDouble, Default: "0.0", level: shareLevel,
		Doc:   "The share, from 0 to 1, by which a wait for a retry is made longer at random.",
		check: share,
		store: func(c *TopicConfig, v value) { c.Retry.Jitter = v.real },
	},
	{
		Name: ConfigRetryMax, Type: ConfigLong, Default: "3600000", level: shareLevel,
		Doc:   "Up to how many milliseconds the waits for a retry grow.",
		check: between(0, retryMaxMs),
		store: func(c *TopicConfig, v value) { c.Retry.MaxMs = v.num },
	},
	{
		Name: ConfigRetryBackoff, Type: ConfigLong, Default: "0", level: shareLevel,
		Doc: "How many milliseconds a record waits for its second delivery to a share group, after it " +
			"was released or its lock has run out. With 0 none waits.",
		check: between(0, retryMaxMs),
		store: func(c *TopicConfig, v value) { c.Retry.BackoffMs = v.num },
	},
}

// shareConfigs returns the rows of the table of group configs that are for share groups.
func shareConfigs() []ConfigDef {
	const atOnce = " Accepted without effect: partitions are assigned at once."
	defs := []ConfigDef{
		{
			Name: ConfigDeadLetterCopy, Type: ConfigBoolean, Default: "true",
			Doc: "Whether a dead letter has the key, value and headers of its record.",
		},
		{
			Name: ConfigDeadLetterTopic, Type: ConfigString, check: deadLetterTopic,
			Doc: "The topic that gets what is rejected or has reached the delivery limit. Empty is none.",
		},
		{
			Name: "share.assignment.interval.ms", Type: ConfigInt, Default: "1000", check: atLeast(0),
			Doc: "The least time between two assignments." + atOnce,
		},
		{
			Name: "share.assignor.offload.enable", Type: ConfigBoolean, Default: "true",
			Doc: "Whether assignments are computed in the background." + atOnce,
		},
		{
			Name: ConfigShareOffsetReset, Type: ConfigString, Default: "latest", check: offsetReset,
			Doc: "Where a share group begins in a partition: latest, earliest or by_duration:PT1H.",
		},
		{
			Name: ConfigShareIsolation, Type: ConfigString, Default: "read_uncommitted",
			Doc: "Whether a share group gets the records of open and aborted transactions.",
			check: func(v value) string {
				return in("read_committed", "read_uncommitted")(value{text: strings.ToLower(v.text)})
			},
		},
		{
			Name: ConfigShareRenew, Type: ConfigBoolean, Default: "true",
			Doc: "Whether members may renew their locks.",
		},
	}
	for _, n := range ShareNumberDefs {
		text := strconv.FormatInt(n.Kafkas.Default, 10)
		defs = append(defs, ConfigDef{
			Name: "share." + n.Stem, Type: ConfigInt, Default: text, check: atLeast(1),
			Doc:      strings.ToUpper(n.Doc[:1]) + n.Doc[1:] + ".",
			Synonyms: []BrokerSynonym{{Name: "group.share." + n.Stem, Default: text}},
		})
	}
	for _, def := range retryConfigs {
		def.Default, def.Doc = "", def.Doc+" The default is that of each topic."
		defs = append(defs, def)
	}
	for i := range defs {
		defs[i].level = shareLevel
	}
	return defs
}

func deadLetterTopic(v value) string {
	switch {
	case v.text == "":
	case strings.HasPrefix(v.text, "__"):
		return "Value must not begin with __, as internal topics do"
	case ValidTopicName(v.text) != nil:
		return "Value must be the name of a topic"
	}
	return ""
}

// byDuration has the durations of ISO 8601 that Java reads, with numbers too short to overflow.
var byDuration = regexp.MustCompile(`^by_duration:\+?p(?:(\d{1,6})d)?` +
	`(?:t(?:(\d{1,9})h)?(?:(\d{1,9})m)?(?:(\d{1,9}(?:[.,]\d{0,9})?)s)?)?$`)

// How far a share group goes back that begins at the latest or the earliest record.
const (
	BackToLatest   int64 = -1
	BackToEarliest int64 = -2
)

// backMs reads share.auto.offset.reset.
func backMs(text string) (ms int64, ok bool) {
	switch text = strings.ToLower(text); text {
	case "", "latest":
		return BackToLatest, text != ""
	case "earliest":
		return BackToEarliest, true
	}
	parts := byDuration.FindStringSubmatch(text)
	if parts == nil || strings.HasSuffix(text, "p") || strings.HasSuffix(text, "t") {
		return 0, false
	}
	for i, unitMs := range []float64{dayMs, 3_600_000, 60_000, 1000} {
		n, _ := strconv.ParseFloat(strings.Replace(parts[1+i], ",", ".", 1), 64) // 0 if it is left out
		ms += int64(n * unitMs)
	}
	return ms, true
}

func offsetReset(v value) string {
	if _, ok := backMs(v.text); !ok {
		return "The value must be either 'earliest', 'latest' or of the format " +
			"'by_duration:<PnDTnHnMn.nS.>'"
	}
	return ""
}

// ShareConfig is what is configured for a share group. The zero value is that of a group for which
// nothing is.
type ShareConfig struct {
	numbers [ShareNumbers]int64 // 0: the server's own
	backMs  *int64
	retry   map[string]value // what is set of retryConfigs

	ReadsCommitted, NoRenewal bool
	DeadLetterTopic           string
	OmitsRecord               bool
}

// shareConfigOf reads configs that were accepted.
func shareConfigOf(set map[string]string) (c ShareConfig) {
	values := map[string]value{}
	for name, text := range set {
		if def, ok := lookup(GroupConfigDefs, name); ok && def.level == shareLevel {
			values[name], _ = def.parse(text)
		}
	}
	if len(values) == 0 {
		return c
	}
	for i, n := range ShareNumberDefs {
		c.numbers[i] = values["share."+n.Stem].num
	}
	ms, _ := backMs(values[ConfigShareOffsetReset].text)
	c.backMs, c.retry = &ms, values
	c.ReadsCommitted = strings.EqualFold(values[ConfigShareIsolation].text, "read_committed")
	c.NoRenewal = values[ConfigShareRenew].text == "false"
	c.DeadLetterTopic = values[ConfigDeadLetterTopic].text
	c.OmitsRecord = values[ConfigDeadLetterCopy].text == "false"
	return c
}

// BackMs is how far back from now the group begins in a partition, or BackToLatest, BackToEarliest.
func (c *ShareConfig) BackMs() int64 {
	if c.backMs == nil {
		return BackToLatest
	}
	return *c.backMs
}

// RetryOver returns a topic's retries with what the group sets in their place.
func (c *ShareConfig) RetryOver(r Retry) Retry {
	if v, ok := c.retry[ConfigRetryBackoff]; ok {
		r.BackoffMs = v.num
	}
	if v, ok := c.retry[ConfigRetryMax]; ok {
		r.MaxMs = v.num
	}
	if v, ok := c.retry[ConfigRetryFactor]; ok {
		r.Factor = v.real
	}
	if v, ok := c.retry[ConfigRetryJitter]; ok {
		r.Jitter = v.real
	}
	return r
}

// ShareLimits are the server's own settings of share groups.
type ShareLimits struct {
	Numbers [ShareNumbers]Bounded
	// DeadLetterPrefix is how the names of dead-letter topics have to begin.
	DeadLetterPrefix string
}

// DefaultShareLimits returns Kafka's.
func DefaultShareLimits() ShareLimits {
	l := ShareLimits{DeadLetterPrefix: "dlq."}
	for i, n := range ShareNumberDefs {
		l.Numbers[i] = n.Kafkas
	}
	return l
}

// Validate refuses settings that are beyond their own bounds, or do not go together.
func (l *ShareLimits) Validate() error {
	for i, b := range l.Numbers {
		if b.Min < 1 || b.Default < b.Min || b.Default > b.Max || b.Max > ShareNumberDefs[i].Most {
			return fmt.Errorf("group.share.%s is %d; its bounds are %d and %d", ShareNumberDefs[i].Stem,
				b.Default, b.Min, b.Max)
		}
	}
	if n := l.within(&ShareConfig{}); n[ShareHeartbeatInterval] >= n[ShareSessionTimeout] {
		return fmt.Errorf("heartbeats every %d ms do not keep a session of %d ms alive",
			n[ShareHeartbeatInterval], n[ShareSessionTimeout])
	}
	return nil
}

// Check refuses what a change configures for a group beyond the bounds, as a *ConfigError.
func (l *ShareLimits) Check(c *ShareConfig) error {
	for i, b := range l.Numbers {
		if set := c.numbers[i]; set != 0 && (set < b.Min || set > b.Max) {
			return refuseConfig("share.%s must be in the range %d to %d inclusive.",
				ShareNumberDefs[i].Stem, b.Min, b.Max)
		}
	}
	if n := l.within(c); n[ShareHeartbeatInterval] >= n[ShareSessionTimeout] {
		return refuseConfig("share.session.timeout.ms must be greater than share.heartbeat.interval.ms")
	}
	if c.DeadLetterTopic != "" && !strings.HasPrefix(c.DeadLetterTopic, l.DeadLetterPrefix) {
		return refuseConfig("%s must begin with %q, which is the server's "+
			"errors.deadletterqueue.topic.name.prefix", ConfigDeadLetterTopic, l.DeadLetterPrefix)
	}
	return nil
}

// Of returns the numbers that hold for a group, as GroupLimits.Of does.
func (l *ShareLimits) Of(c *ShareConfig) [ShareNumbers]int64 {
	n := l.within(c)
	if n[ShareHeartbeatInterval] >= n[ShareSessionTimeout] {
		n[ShareHeartbeatInterval] = l.Numbers[ShareHeartbeatInterval].Default
		n[ShareSessionTimeout] = l.Numbers[ShareSessionTimeout].Default
	}
	return n
}

func (l *ShareLimits) within(c *ShareConfig) (n [ShareNumbers]int64) {
	for i, b := range l.Numbers {
		n[i] = min(max(cmp.Or(c.numbers[i], b.Default), b.Min), b.Max)
	}
	return n
}

// ShareConfig returns what is configured for a share group.
func (m *Image) ShareConfig(id string) *ShareConfig {
	if g := m.groups[id]; g != nil {
		return &g.Share
	}
	return &noShareConfig
}

var noShareConfig ShareConfig
