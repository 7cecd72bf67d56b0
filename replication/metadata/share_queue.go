package metadata

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// These configs control which jobs a share group starts, and when. Kafka has none of them.
const (
	ConfigShareOrdering    = "chronos.share.key.ordering.enable"
	ConfigShareRate        = "chronos.share.rate.limit"
	ConfigShareConcurrency = "chronos.share.concurrency.limit"
	ConfigSharePriority    = "chronos.share.topic.priority"
	ConfigSharePaused      = "chronos.share.paused"

	ConfigShareFairness       = "chronos.share.key.fairness.enable"
	ConfigShareKeyConcurrency = "chronos.share.key.concurrency.limit"
	ConfigShareKeyRate        = "chronos.share.key.rate.limit"
	ConfigShareBurst          = "chronos.share.rate.burst.enable"
	ConfigShareExact          = "chronos.share.record.limit.enable"
	ConfigShareWideBounds     = "chronos.share.wide.bounds.enable"
	ConfigShareUnique         = "chronos.share.unique.enable"

	ConfigShareWorkerWarning = "chronos.share.worker.warning.enable"
	ConfigShareTimeout       = "chronos.share.timeout.ms"
	ConfigShareWorkflows     = "chronos.share.workflow.enable"
)

// TimeoutDefault lets a job take hours, and ends a hung daily job before its next run. TimeoutMin
// and TimeoutMax bound ConfigShareTimeout.
const TimeoutDefault, TimeoutMin, TimeoutMax = 12 * time.Hour, time.Second, 365 * 24 * time.Hour

const (
	rateMin, rateMax = 1.0 / (dayMs / 1000), 1e9 // jobs per second
	// priorityTopicsMax and weightMax bound ConfigSharePriority.
	priorityTopicsMax, weightMax = 100, 1000
)

// QueueConfig holds the parsed configs of this file.
type QueueConfig struct {
	OrdersByKey, IsPaused bool
	Rate                  float64 // jobs per second; 0 means no limit
	Concurrency           int     // 0 means no limit
	Priorities            []TopicPriority

	IsFair         bool    // keys take turns; a limit for each key implies that
	KeyRate        float64 // like Rate and Concurrency, for each key of a partition
	KeyConcurrency int
	HasNoBurst     bool // the rate limits save up no unused capacity
	IsExact        bool // a fetch gets at most the records that it asks for
	HasWideBounds  bool // see ShareLimits.Wide
	IsUnique       bool // a partition has one unfinished job for each schedule ID

	HasNoWorkerWarning bool // ready jobs may wait without a worker
	RunsWorkflows      bool // see Image.IsWorkflowGroup
}

// TimeLimit returns how long an attempt may take in a group, or 0 if there is no limit. Only a
// queue has one, and only a queue keeps the locks of its Kafka workers.
//
// A group is a queue if it sets a limit. Without one, it is known by two configs that the creation
// of a queue writes, and of which Kafka has only the first.
func (m *Image) TimeLimit(group string) (limit time.Duration, isQueue bool) {
	c := m.ShareConfig(group)
	switch ms := c.timeoutMs; {
	case ms != 0:
		return time.Duration(max(ms, 0)) * time.Millisecond, true
	case c.deadLetterTopic != nil && c.setsExact:
		return TimeoutDefault, true
	}
	return 0, false
}

// TopicPriority is one item of ConfigSharePriority. Either all items have a weight, or all have
// weight 0 and are in strict order.
type TopicPriority struct {
	Topic  string
	Weight int
}

var queueConfigs = []ConfigDef{
	{
		Name: ConfigShareOrdering, Type: ConfigBoolean, Default: "false",
		Doc: "Whether the jobs with the same key in a partition run in order, one at a time.",
	},
	{
		Name: ConfigShareRate, Type: ConfigString, Default: "0",
		Doc: "How many jobs the group may start in all partitions together, such as 100/s, 30/min " +
			"or 100/10s. 0 means no limit.",
		check: checkRate,
	},
	{
		Name: ConfigShareConcurrency, Type: ConfigInt, Default: "0",
		check: atLeast(0),
		Doc:   "How many jobs the members may hold at once in all partitions together. 0 means no limit.",
	},
	{
		Name: ConfigSharePriority, Type: ConfigString,
		Doc: "The group's topics in strict order of priority, such as urgent,bulk, or with weights, " +
			"such as urgent:3,bulk:1.",
		check: func(v value) string { _, why := parsePriorities(v.text); return why },
	},
	{
		Name: ConfigSharePaused, Type: ConfigBoolean, Default: "false",
		Doc: "Whether the group is paused. Its members then get no jobs, but can finish those that " +
			"they hold.",
	},
	{
		Name: ConfigShareFairness, Type: ConfigBoolean, Default: "false",
		Doc: "Whether the keys of a partition take turns, so that one key's backlog delays no other key.",
	},
	{
		Name: ConfigShareKeyConcurrency, Type: ConfigInt, Default: "0",
		check: atLeast(0),
		Doc:   "How many jobs with one key the members may hold at once in a partition. 0 means no limit.",
	},
	{
		Name: ConfigShareKeyRate, Type: ConfigString, Default: "0",
		check: checkRate,
		Doc: "How many jobs with one key the group may start in a partition, such as 5/s or 100/10s. " +
			"0 means no limit.",
	},
	{
		Name: ConfigShareBurst, Type: ConfigBoolean, Default: "true",
		Doc: "Whether the rate limits let a group catch up after an idle time. With false, no second " +
			"has more starts than the rate.",
	},
	{
		Name: ConfigShareExact, Type: ConfigBoolean, Default: "false",
		Doc: "Whether a fetch gets at most the records that it asks for, as with the client setting " +
			"share.acquire.mode=record_limit. Otherwise it gets whole batches.",
	},
	{
		Name: ConfigShareWideBounds, Type: ConfigBoolean, Default: "false",
		Doc: "Whether the group may have 1 to 100 attempts and locks of up to an hour, in place of " +
			"Kafka's bounds. A bound that the operator has set still applies.",
	},
	{
		Name: ConfigShareUnique, Type: ConfigBoolean, Default: "false",
		Doc: "Whether a job is dropped if it arrives while another job with its schedule ID is " +
			"unfinished in the same partition.",
	},
	{
		Name: ConfigShareWorkerWarning, Type: ConfigBoolean, Default: "true",
		Doc: "Whether health and alerts report ready jobs without a worker.",
	},
	{
		Name: ConfigShareTimeout, Type: ConfigLong,
		Default: strconv.FormatInt(TimeoutDefault.Milliseconds(), 10), check: checkTimeout,
		Doc: "How long an attempt may take, in milliseconds, or -1 for no limit. The server renews " +
			"the locks of Kafka clients until then. The default applies only to queues.",
	},
	{
		Name: ConfigShareWorkflows, Type: ConfigBoolean, Default: "false",
		Doc: "Whether the group runs the workflows of the workflow queue that has its name.",
	},
}

func checkTimeout(v value) string {
	lo, hi := TimeoutMin.Milliseconds(), TimeoutMax.Milliseconds()
	if v.num != -1 && (v.num < lo || v.num > hi) {
		return fmt.Sprintf("Value must be from %d to %d, or -1 for no limit", lo, hi)
	}
	return ""
}

func queueConfigOf(values map[string]value) (c QueueConfig) {
	c.OrdersByKey, c.IsPaused = values[ConfigShareOrdering].boolean, values[ConfigSharePaused].boolean
	c.Concurrency = int(values[ConfigShareConcurrency].num)
	c.Rate, _ = parseRate(values[ConfigShareRate].text)
	c.Priorities, _ = parsePriorities(values[ConfigSharePriority].text)
	c.IsFair, c.IsExact = values[ConfigShareFairness].boolean, values[ConfigShareExact].boolean
	c.KeyConcurrency = int(values[ConfigShareKeyConcurrency].num)
	c.KeyRate, _ = parseRate(values[ConfigShareKeyRate].text)
	c.HasWideBounds = values[ConfigShareWideBounds].boolean
	c.IsUnique = values[ConfigShareUnique].boolean
	c.HasNoBurst = values[ConfigShareBurst].text == "false"
	c.HasNoWorkerWarning = values[ConfigShareWorkerWarning].text == "false"
	c.RunsWorkflows = values[ConfigShareWorkflows].boolean
	return c
}

var rateUnits = map[string]time.Duration{
	"s": time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour, "d": 24 * time.Hour, "day": 24 * time.Hour,
}

// countedPeriod matches a period such as 10s, 500ms or 15 minutes.
var countedPeriod = regexp.MustCompile(`^(\d{1,9}(?:\.\d{1,9})?) ?(ms|[a-z]+?)s?$`)

// cutRate splits a rate into its number and its period. A bare number is per second.
func cutRate(text string) (number, period string) {
	number, period, ok := strings.Cut(strings.ReplaceAll(strings.ToLower(text), " per ", "/"), "/")
	if !ok {
		period = "s"
	}
	return strings.TrimSpace(number), strings.TrimSpace(period)
}

// periodSeconds returns 0 for an invalid period.
func periodSeconds(period string) float64 {
	parts := countedPeriod.FindStringSubmatch(period)
	if parts == nil {
		return rateUnits[period].Seconds()
	}
	count, _ := strconv.ParseFloat(parts[1], 64)
	if parts[2] == "ms" {
		return count / 1000
	}
	return count * rateUnits[parts[2]].Seconds()
}

func checkRate(v value) string {
	_, why := parseRate(v.text)
	return why
}

// CheckNewRates refuses a change of a group's configs that sets a rate per M, which many people
// write for months. A stored one means minutes.
func CheckNewRates(stored map[string]string, set map[string]*string) error {
	for _, name := range []string{ConfigShareRate, ConfigShareKeyRate} {
		text := strings.TrimSpace(*cmp.Or(set[name], new("")))
		if strings.HasSuffix(text, "M") && text != stored[name] {
			return rejectConfig("Invalid value %s for configuration %s: The unit M could be minutes or "+
				"months; write min, or count in days (d)", text, name)
		}
	}
	return nil
}

// parseRate returns jobs per second, or the reason for a rejection.
func parseRate(text string) (perSecond float64, why string) {
	number, period := cutRate(text)
	seconds := periodSeconds(period)
	jobs, err := strconv.ParseFloat(number, 64)
	if err != nil || seconds == 0 {
		return 0, "Value must be a number of jobs per s, min, h or d, such as 100/s, 30/min or 100/10s"
	}
	if perSecond = jobs / seconds; jobs == 0 || perSecond >= rateMin && perSecond <= rateMax {
		return perSecond, ""
	}
	return 0, "Value must be from 1/d to 1000000000/s, or 0 for no limit"
}

// ParseRate returns the jobs per second of a value of ConfigShareRate or ConfigShareKeyRate.
func ParseRate(text string) (perSecond float64, ok bool) {
	perSecond, why := parseRate(text)
	return perSecond, why == ""
}

// parsePriorities returns the items of ConfigSharePriority, or the reason for a rejection.
func parsePriorities(text string) (all []TopicPriority, why string) {
	if text == "" {
		return nil, ""
	}
	for item := range strings.SplitSeq(text, ",") {
		name, weight, hasWeight := strings.Cut(item, ":")
		p := TopicPriority{Topic: strings.TrimSpace(name)}
		p.Weight, _ = strconv.Atoi(strings.TrimSpace(weight)) // 0 is refused below.
		switch {
		case len(all) == priorityTopicsMax:
			return nil, fmt.Sprintf("Value must list at most %d topics", priorityTopicsMax)
		case ValidTopicName(p.Topic) != nil:
			return nil, "Value must list topic names, such as urgent,bulk or urgent:3,bulk:1"
		case hasWeight && (p.Weight < 1 || p.Weight > weightMax):
			return nil, fmt.Sprintf("The weight of %s must be a whole number from 1 to %d", p.Topic,
				weightMax)
		case len(all) > 0 && hasWeight != (all[0].Weight > 0):
			return nil, "Either every topic must have a weight, or none for a strict order"
		case slices.ContainsFunc(all, func(old TopicPriority) bool { return old.Topic == p.Topic }):
			return nil, fmt.Sprintf("Topic %s must be listed only once", p.Topic)
		}
		all = append(all, p)
	}
	return all, ""
}
