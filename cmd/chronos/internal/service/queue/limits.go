package queue

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Limits says which jobs a share group starts, and when. It is also their JSON form.
type Limits struct {
	KeyOrdering      bool            `json:"key_ordering"`
	RateLimit        Rate            `json:"rate_limit"`        // "0" means no limit
	ConcurrencyLimit int64           `json:"concurrency_limit"` // 0 means no limit
	Priorities       []TopicPriority `json:"priorities"`

	// These fields are omitted while they have their defaults.
	KeyFairness         bool    `json:"key_fairness,omitempty"`
	KeyRateLimit        Rate    `json:"key_rate_limit,omitempty"`
	KeyConcurrencyLimit int64   `json:"key_concurrency_limit,omitempty"`
	HasNoBurst          negated `json:"rate_burst,omitempty"`
	Unique              bool    `json:"unique,omitempty"`
	HasNoWorkerWarning  negated `json:"worker_warning,omitempty"`
}

// limit has all names of one field of Limits.
type limit struct {
	value         any // points to the field
	config, field string
	// flag is also the key in the file of chronos apply and, with underscores, in HTTP requests.
	flag, usage string
}

// onePartition ends the help of the limits of holdInOnePartition, for a new queue.
const onePartition = "; --partitions then defaults to 1"

// holdInOnePartition reports whether a limit needs all jobs of a key or an ID in one partition. The
// default partitioners of the clients disagree, so only a single partition ensures that.
func (l *Limits) holdInOnePartition() bool {
	keyRate, _ := metadata.ParseRate(string(l.KeyRateLimit)) // Without a rate, it is 0.
	return l.Unique || l.KeyOrdering || l.KeyConcurrencyLimit > 0 || keyRate > 0
}

func (l *Limits) rows() []limit {
	return []limit{
		{
			&l.KeyOrdering, metadata.ConfigShareOrdering, "key_ordering",
			"ordered", "run the jobs with the same key in order, one at a time" + onePartition,
		},
		{
			&l.RateLimit, metadata.ConfigShareRate, "rate_limit",
			"rate", "most jobs that the group starts, such as 30/min or 100/10s",
		},
		{
			&l.ConcurrencyLimit, metadata.ConfigShareConcurrency, "concurrency_limit",
			"concurrency", "most jobs that all workers together hold at once; 0 is no limit",
		},
		{
			&l.KeyFairness, metadata.ConfigShareFairness, "key_fairness",
			"fair",
			"let the keys take turns, so that no key's backlog delays another; --ordered implies it",
		},
		{
			&l.KeyRateLimit, metadata.ConfigShareKeyRate, "key_rate_limit",
			"key-rate", "most jobs with one key that start in a partition" + onePartition,
		},
		{
			&l.KeyConcurrencyLimit, metadata.ConfigShareKeyConcurrency, "key_concurrency_limit",
			"key-concurrency",
			"most jobs with one key that run at once in a partition, or 0 for all" + onePartition,
		},
		{
			&l.HasNoBurst, metadata.ConfigShareBurst, "rate_burst",
			"no-burst", "never exceed a rate to catch up after an idle time",
		},
		{
			&l.Unique, metadata.ConfigShareUnique, "unique",
			"unique", "drop a job while another with its schedule ID is unfinished" + onePartition,
		},
		{
			&l.HasNoWorkerWarning, metadata.ConfigShareWorkerWarning, "worker_warning",
			"no-worker-warning", "do not report ready jobs without a worker, as for a nightly queue",
		},
		{value: &l.Priorities, config: metadata.ConfigSharePriority, field: "priorities"},
	}
}

func (r limit) register(f *pflag.FlagSet) {
	switch v := r.value.(type) {
	case *bool:
		f.BoolVar(v, r.flag, false, r.usage)
	case *negated:
		f.BoolVar((*bool)(v), r.flag, false, r.usage)
	case *int64:
		f.Var(flagvalue.Integer(v, 0, math.MaxInt32), r.flag, r.usage)
	case *Rate:
		f.Var(rate((*string)(v)), r.flag, r.usage)
	}
}

// text returns the value of the config.
func (r limit) text() (text string, isDefault bool) {
	switch v := r.value.(type) {
	case *bool:
		text, isDefault = strconv.FormatBool(*v), !*v
	case *negated:
		text, isDefault = strconv.FormatBool(!bool(*v)), !bool(*v)
	case *int64:
		text, isDefault = strconv.FormatInt(*v, 10), *v == 0
	case *Rate:
		perSecond, ok := metadata.ParseRate(string(*v))
		text, isDefault = string(*v), ok && perSecond == 0
	case *[]TopicPriority:
		text, isDefault = priorityText(*v), len(*v) == 0
	}
	return text, isDefault
}

// Fields returns the JSON names of the limits.
func (l *Limits) Fields() (all []string) {
	for _, r := range l.rows() {
		all = append(all, r.field)
	}
	return all
}

// FlagOf returns the flag that sets the same limit as a JSON field, or "" if there is none.
func (l *Limits) FlagOf(field string) string {
	for _, r := range l.rows() {
		if r.field == field {
			return r.flag
		}
	}
	return ""
}

// Configs returns the changes that the given JSON fields ask for. The server validates the values.
func (l *Limits) Configs(given map[string]json.RawMessage) (map[string]*string, error) {
	for i, p := range l.Priorities {
		if err := metadata.ValidTopicName(p.Topic); err != nil {
			return nil, fmt.Errorf("priorities[%d].topic: %w", i, err)
		}
	}
	set := map[string]*string{}
	for _, r := range l.rows() {
		switch text, isDefault := r.text(); {
		case given[r.field] == nil:
		case isDefault:
			set[r.config] = nil
		default:
			set[r.config] = &text
		}
	}
	if len(set) == 0 {
		return nil, fmt.Errorf("give at least one of %s", strings.Join(l.Fields(), ", "))
	}
	return set, nil
}

// LimitsOf converts the settings that a broker has parsed.
func LimitsOf(s *queues.Settings) Limits {
	l := Limits{
		KeyOrdering: s.OrdersByKey, KeyFairness: s.IsFair, Unique: s.IsUnique,
		RateLimit: Rate(cmp.Or(s.RateText, "0")), ConcurrencyLimit: int64(s.Concurrency),
		KeyRateLimit: Rate(s.KeyRateText), KeyConcurrencyLimit: int64(s.KeyConcurrency),
		HasNoBurst: negated(s.HasNoBurst), Priorities: []TopicPriority{},
		HasNoWorkerWarning: negated(s.HasNoWorkerWarning),
	}
	for _, p := range s.Priorities {
		one := TopicPriority{Topic: p.Topic}
		if p.Weight > 0 {
			one.Weight = &p.Weight
		}
		l.Priorities = append(l.Priorities, one)
	}
	return l
}

// HasLimits reports whether any field of Limits differs from its default.
func HasLimits(s *queues.Settings) bool {
	return s.OrdersByKey || s.Rate > 0 || s.Concurrency > 0 || len(s.Priorities) > 0 ||
		s.IsFair || s.KeyRate > 0 || s.KeyConcurrency > 0 || s.IsUnique || s.HasNoWorkerWarning
}

// String summarizes the limits for a table cell. l may be nil.
func (l *Limits) String() string {
	if l == nil {
		return "-"
	}
	var parts []string
	addLimits := func(scope, rate string, concurrency int64) {
		if rate = strings.TrimSpace(rate); rate != "0" && rate != "" {
			if _, err := strconv.ParseFloat(rate, 64); err == nil {
				rate += "/s"
			}
			parts = append(parts, scope+"rate "+rate)
		}
		if concurrency > 0 {
			parts = append(parts, fmt.Sprint(scope, "concurrency ", concurrency))
		}
	}
	addLimits("", string(l.RateLimit), l.ConcurrencyLimit)
	addLimits("key ", string(l.KeyRateLimit), l.KeyConcurrencyLimit)
	if l.HasNoBurst {
		parts = append(parts, "no burst")
	}
	if l.KeyFairness {
		parts = append(parts, "fair")
	}
	if l.Unique {
		parts = append(parts, "unique")
	}
	if l.KeyOrdering {
		parts = append(parts, "ordered by key")
	}
	if l.HasNoWorkerWarning {
		parts = append(parts, "no worker warning")
	}
	if len(l.Priorities) > 0 {
		parts = append(parts, "priority "+priorityText(l.Priorities))
	}
	return output.Graphic(strings.Join(parts, "; "))
}

// Rate is a rate limit: a text with a unit, or a number of jobs a second.
type Rate string

// UnmarshalJSON accepts a number or a string.
func (r *Rate) UnmarshalJSON(data []byte) error {
	*r = Rate(data)
	if data[0] == '"' {
		return json.Unmarshal(data, (*string)(r))
	}
	return nil
}

// negated is a flag whose config and JSON field say the opposite.
type negated bool

// MarshalJSON writes the opposite.
func (n negated) MarshalJSON() ([]byte, error) { return json.Marshal(!bool(n)) }

// UnmarshalJSON reads the opposite.
func (n *negated) UnmarshalJSON(data []byte) error {
	isOn := true
	if json.Unmarshal(data, &isOn) != nil {
		return errors.New("want true or false")
	}
	*n = negated(!isOn)
	return nil
}

// TopicPriority is one topic of a group's priorities. Without weights, their order is strict.
type TopicPriority struct {
	Topic  string `json:"topic"`
	Weight *int   `json:"weight,omitempty"`
}

// String returns the item as the config chronos.share.topic.priority spells it.
func (p TopicPriority) String() string {
	if p.Weight == nil {
		return p.Topic
	}
	return fmt.Sprintf("%s:%d", p.Topic, *p.Weight)
}

func priorityText(all []TopicPriority) string {
	var items []string
	for _, p := range all {
		items = append(items, p.String())
	}
	return strings.Join(items, ",")
}
