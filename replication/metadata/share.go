package metadata

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// These are the share group configs that are not a ShareNumber. Topics have the retry configs too.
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

// ShareNumber identifies a numeric share group config for which the server sets a default and
// bounds.
type ShareNumber int

// These values index ShareNumberDefs.
const (
	ShareSessionTimeout ShareNumber = iota
	ShareHeartbeatInterval
	ShareLockDuration
	ShareDeliveryLimit
	ShareRecordLocks
	ShareNumbers // the number of such configs
)

// Bounded holds a default value, and the range in which a group may override it.
type Bounded struct{ Default, Min, Max int64 }

// ShareNumberDef defines a ShareNumber.
type ShareNumberDef struct {
	// Stem follows "share." in the name of a group's config, and "group.share.", "group.share.min."
	// and "group.share.max." in those of the server.
	Stem    string
	Doc     string
	Kafka   Bounded // the default and bounds of Kafka 4.4
	HardMax int64   // the largest value that the server supports
}

// ShareNumberDefs has one row for each ShareNumber.
var ShareNumberDefs = [ShareNumbers]ShareNumberDef{
	ShareSessionTimeout: {
		"session.timeout.ms",
		"the time without a heartbeat after which a member is removed from a share group",
		Bounded{45_000, 45_000, 60_000},
		dayMs,
	},
	ShareHeartbeatInterval: {
		"heartbeat.interval.ms", "how often the members of a share group send heartbeats",
		Bounded{5000, 5000, 15_000},
		dayMs,
	},
	ShareLockDuration: {
		"record.lock.duration.ms", "how long a member holds an acquired record before its lock expires",
		Bounded{30_000, 15_000, 60_000},
		dayMs,
	},
	ShareDeliveryLimit: {
		"delivery.count.limit", "the number of delivery attempts after which a record is archived",
		Bounded{5, 2, 10},
		math.MaxInt16 - 1,
	},
	ShareRecordLocks: {
		"partition.max.record.locks",
		"how many records of a partition a share group may have acquired at once",
		Bounded{2000, 100, 4000},
		100_000,
	},
}

const (
	dayMs = 24 * 60 * 60 * 1000
	// retryMaxMs and retryFactorMax keep a due time far from overflowing.
	retryMaxMs     = 365 * dayMs
	retryFactorMax = 1000
)

// Retry is the backoff before a share group redelivers a failed record.
type Retry struct {
	BackoffMs, MaxMs int64
	Factor, Jitter   float64
}

// retryConfigs are topic configs. A group can override each of them.
var retryConfigs = []ConfigDef{
	{
		Name: ConfigRetryFactor, Type: ConfigDouble, Default: "2.0",
		Doc: "The factor by which the retry backoff grows with each attempt.",
		check: func(v value) string {
			if v.real < 1 || v.real > retryFactorMax {
				return fmt.Sprintf("Value must be from 1 to %d", retryFactorMax)
			}
			return ""
		},
		store: func(c *TopicConfig, v value) { c.Retry.Factor = v.real },
	},
	{
		Name: ConfigRetryJitter, Type: ConfigDouble, Default: "0.0",
		Doc:   "The maximum random fraction, from 0 to 1, that is added to the retry backoff.",
		check: fraction,
		store: func(c *TopicConfig, v value) { c.Retry.Jitter = v.real },
	},
	{
		Name: ConfigRetryMax, Type: ConfigLong, Default: "3600000",
		Doc:   "The maximum retry backoff, in milliseconds.",
		check: between(0, retryMaxMs),
		store: func(c *TopicConfig, v value) { c.Retry.MaxMs = v.num },
	},
	{
		Name: ConfigRetryBackoff, Type: ConfigLong, Default: "0",
		Doc: "The delay before a share group's second delivery of a record that was released or " +
			"whose lock expired, in milliseconds. 0 disables the backoff.",
		check: between(0, retryMaxMs),
		store: func(c *TopicConfig, v value) { c.Retry.BackoffMs = v.num },
	},
}

// shareConfigs returns the rows of the table of group configs that are for share groups.
func shareConfigs() []ConfigDef {
	defs := []ConfigDef{
		{
			Name: ConfigDeadLetterCopy, Type: ConfigBoolean, Default: "true",
			Doc: "Whether a dead letter has the key, value and headers of its record.",
		},
		{
			Name: ConfigDeadLetterTopic, Type: ConfigString, DefaultIsEmpty: true, check: deadLetterTopic,
			Doc: "The dead-letter topic for records that are rejected or reach the delivery limit. By " +
				"default, the server creates dlq.GROUP for the first one. An empty value drops them.",
		},
		{
			Name: "share.assignment.interval.ms", Type: ConfigInt, Default: "1000", check: atLeast(0),
			Doc: "The minimum time between two assignments." + assignsAtOnce,
		},
		{
			Name: "share.assignor.offload.enable", Type: ConfigBoolean, Default: "true",
			Doc: "Whether assignments are computed in the background." + assignsAtOnce,
		},
		{
			Name: ConfigShareOffsetReset, Type: ConfigString, Default: "latest", check: offsetReset,
			Doc: "Where a share group begins in a partition: latest, earliest or by_duration:PT1H.",
		},
		{
			Name: ConfigShareIsolation, Type: ConfigString, Default: "read_uncommitted",
			Doc: "Whether a share group gets the records of open and aborted transactions.",
			check: func(v value) string {
				return oneOf("read_committed", "read_uncommitted")(value{text: strings.ToLower(v.text)})
			},
		},
		{
			Name: ConfigShareRenew, Type: ConfigBoolean, Default: "true",
			Doc: "Whether members may renew their locks.",
		},
	}
	for _, n := range ShareNumberDefs {
		text := strconv.FormatInt(n.Kafka.Default, 10)
		defs = append(defs, ConfigDef{
			Name: "share." + n.Stem, Type: ConfigInt, Default: text, check: atLeast(1),
			Doc:      strings.ToUpper(n.Doc[:1]) + n.Doc[1:] + ".",
			Synonyms: []BrokerSynonym{{Name: "group.share." + n.Stem, Default: text}},
		})
	}
	for _, def := range retryConfigs {
		def.Default, def.Doc = "", def.Doc+" By default the topic's value applies."
		defs = append(defs, def)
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

// byDuration matches the ISO 8601 durations that Java accepts. The digit limits prevent overflow.
var byDuration = regexp.MustCompile(`^by_duration:\+?p(?:(\d{1,6})d)?` +
	`(?:t(?:(\d{1,9})h)?(?:(\d{1,9})m)?(?:(\d{1,9}(?:[.,]\d{0,9})?)s)?)?$`)

// LookbackMs returns these values for the reset policies latest and earliest.
const (
	ResetToLatest   int64 = -1
	ResetToEarliest int64 = -2
)

// lookbackMs parses share.auto.offset.reset.
func lookbackMs(text string) (ms int64, ok bool) {
	switch text = strings.ToLower(text); text {
	case "", "latest":
		return ResetToLatest, text != ""
	case "earliest":
		return ResetToEarliest, true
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
	if _, ok := lookbackMs(v.text); !ok {
		return "The value must be either 'earliest', 'latest' or of the format " +
			"'by_duration:<PnDTnHnMn.nS.>'"
	}
	return ""
}

// ShareConfig holds the configs of a share group. The zero value has all defaults.
type ShareConfig struct {
	numbers    [ShareNumbers]int64 // 0 means the server's default
	lookbackMs *int64
	retry      map[string]value // the group's overrides of retryConfigs

	ReadsCommitted, NoRenewal bool
	deadLetterTopic           *string // nil unless it is set; see Image.DeadLetterTopic
	OmitsRecord               bool
	Queue                     QueueConfig

	timeoutMs int64 // 0 unless it is set; see Image.TimeLimit
	setsExact bool  // ConfigShareExact has a value, whichever it is
}

// shareConfigOf parses configs that have already been validated.
func shareConfigOf(set map[string]string) (c ShareConfig) {
	values := map[string]value{}
	for name, text := range set {
		if def, ok := lookup(GroupConfigDefs, name); ok && !strings.HasPrefix(name, "consumer.") {
			values[name], _ = def.parse(text)
		}
	}
	if len(values) == 0 {
		return c
	}
	for i, n := range ShareNumberDefs {
		c.numbers[i] = values["share."+n.Stem].num
	}
	ms, _ := lookbackMs(values[ConfigShareOffsetReset].text)
	c.lookbackMs, c.retry = &ms, values
	c.ReadsCommitted = strings.EqualFold(values[ConfigShareIsolation].text, "read_committed")
	c.NoRenewal = values[ConfigShareRenew].text == "false"
	if name, isSet := values[ConfigDeadLetterTopic]; isSet {
		c.deadLetterTopic = &name.text
	}
	c.OmitsRecord = values[ConfigDeadLetterCopy].text == "false"
	c.Queue, c.timeoutMs = queueConfigOf(values), values[ConfigShareTimeout].num
	_, c.setsExact = values[ConfigShareExact]
	return c
}

// LookbackMs returns how far before the present the group starts in a partition, or ResetToLatest
// or ResetToEarliest.
func (c *ShareConfig) LookbackMs() int64 {
	if c.lookbackMs == nil {
		return ResetToLatest
	}
	return *c.lookbackMs
}

// OverrideRetry applies the group's overrides to a topic's retry settings.
func (c *ShareConfig) OverrideRetry(r Retry) Retry {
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

// DeadLetterPrefixConfig is the broker config that reports ShareLimits.DeadLetterPrefix.
const DeadLetterPrefixConfig = "errors.deadletterqueue.topic.name.prefix"

// ShareLimits holds the server's defaults and bounds for share groups.
type ShareLimits struct {
	Numbers [ShareNumbers]Bounded
	// Wide has the bounds of a group that sets ConfigShareWideBounds.
	Wide [ShareNumbers]Bounded
	// DeadLetterPrefix is the required prefix of dead-letter topic names.
	DeadLetterPrefix string
}

// DefaultShareLimits returns Kafka's defaults, and wide bounds for attempts and locks.
func DefaultShareLimits() ShareLimits {
	l := ShareLimits{DeadLetterPrefix: deadLetterPrefixDefault}
	for i, n := range ShareNumberDefs {
		l.Numbers[i], l.Wide[i] = n.Kafka, n.Kafka
	}
	l.Wide[ShareDeliveryLimit].Min, l.Wide[ShareDeliveryLimit].Max = 1, 100
	l.Wide[ShareLockDuration].Max = 60 * 60 * 1000
	return l
}

func (l *ShareLimits) boundsOf(c *ShareConfig) *[ShareNumbers]Bounded {
	if c.Queue.HasWideBounds {
		return &l.Wide
	}
	return &l.Numbers
}

// Validate rejects defaults that are outside their bounds or conflict with each other.
func (l *ShareLimits) Validate() error {
	for i, b := range l.Numbers {
		if b.Min < 1 || b.Default < b.Min || b.Default > b.Max || b.Max > ShareNumberDefs[i].HardMax {
			return fmt.Errorf("group.share.%s is %d; its bounds are %d and %d", ShareNumberDefs[i].Stem,
				b.Default, b.Min, b.Max)
		}
	}
	if n := l.clamp(&ShareConfig{}); n[ShareHeartbeatInterval] >= n[ShareSessionTimeout] {
		return fmt.Errorf("heartbeats every %d ms do not keep a session of %d ms alive",
			n[ShareHeartbeatInterval], n[ShareSessionTimeout])
	}
	return nil
}

// Check returns a *ConfigError if a group's configs are outside the bounds.
func (l *ShareLimits) Check(c *ShareConfig) error {
	for i, b := range l.boundsOf(c) {
		if set := c.numbers[i]; set != 0 && (set < b.Min || set > b.Max) {
			advice := ""
			if wide := l.Wide[i]; set >= wide.Min && set <= wide.Max {
				advice = fmt.Sprintf(" The group config %s=true allows %d.", ConfigShareWideBounds, set)
			}
			return rejectConfig("share.%s must be in the range %d to %d inclusive.%s",
				ShareNumberDefs[i].Stem, b.Min, b.Max, advice)
		}
	}
	if n := l.clamp(c); n[ShareHeartbeatInterval] >= n[ShareSessionTimeout] {
		return rejectConfig("share.session.timeout.ms must be greater than share.heartbeat.interval.ms")
	}
	if name, _ := c.NamedDeadLetterTopic(); name != "" &&
		!strings.HasPrefix(name, l.DeadLetterPrefix) {
		return rejectConfig("%s must begin with %q, which is the server's "+
			"errors.deadletterqueue.topic.name.prefix", ConfigDeadLetterTopic, l.DeadLetterPrefix)
	}
	return nil
}

// Effective returns the values that apply to a group, like GroupLimits.Effective.
func (l *ShareLimits) Effective(c *ShareConfig) [ShareNumbers]int64 {
	n := l.clamp(c)
	if n[ShareHeartbeatInterval] >= n[ShareSessionTimeout] {
		n[ShareHeartbeatInterval] = l.Numbers[ShareHeartbeatInterval].Default
		n[ShareSessionTimeout] = l.Numbers[ShareSessionTimeout].Default
	}
	return n
}

func (l *ShareLimits) clamp(c *ShareConfig) (n [ShareNumbers]int64) {
	for i, b := range l.boundsOf(c) {
		n[i] = min(max(cmp.Or(c.numbers[i], b.Default), b.Min), b.Max)
	}
	return n
}

// ShareConfig returns the configs of a share group. The result is never nil.
func (m *Image) ShareConfig(id string) *ShareConfig {
	if g := m.groups[id]; g != nil {
		return &g.Share
	}
	return &noShareConfig
}

var noShareConfig ShareConfig
