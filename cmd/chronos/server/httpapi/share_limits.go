package httpapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// ShareSettings says which jobs a share group starts, and when.
type ShareSettings struct {
	GroupID
	Paused bool        `json:"paused"`
	Limits ShareLimits `json:"limits"`
}

// ShareLimits are the limits, the ordering and the priorities of a share group.
type ShareLimits struct {
	KeyOrdering      bool            `json:"key_ordering"`
	RateLimit        string          `json:"rate_limit"`        // "0" means no limit
	ConcurrencyLimit int             `json:"concurrency_limit"` // 0 means no limit
	Priorities       []TopicPriority `json:"priorities"`

	// These fields are omitted while they have their defaults.
	KeyFairness         bool   `json:"key_fairness,omitempty"`
	KeyRateLimit        string `json:"key_rate_limit,omitempty"`
	KeyConcurrencyLimit int    `json:"key_concurrency_limit,omitempty"`
	RateBurst           *bool  `json:"rate_burst,omitempty"`
	Unique              bool   `json:"unique,omitempty"`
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

func limitsOf(s *queues.Settings) ShareLimits {
	l := ShareLimits{
		KeyOrdering: s.OrdersByKey, RateLimit: cmp.Or(s.RateText, "0"), ConcurrencyLimit: s.Concurrency,
		Priorities:  []TopicPriority{},
		KeyFairness: s.IsFair, KeyRateLimit: s.KeyRateText, KeyConcurrencyLimit: s.KeyConcurrency,
		Unique: s.IsUnique,
	}
	if s.HasNoBurst {
		l.RateBurst = new(false)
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

func hasLimits(s *queues.Settings) bool {
	return s.OrdersByKey || s.Rate > 0 || s.Concurrency > 0 || len(s.Priorities) > 0 ||
		s.IsFair || s.KeyRate > 0 || s.KeyConcurrency > 0 || s.IsUnique
}

// limitsBody changes the fields of ShareLimits that it has.
type limitsBody struct {
	KeyOrdering      *bool           `json:"key_ordering"`
	RateLimit        *rateText       `json:"rate_limit"`
	ConcurrencyLimit *int32          `json:"concurrency_limit"`
	Priorities       []TopicPriority `json:"priorities"`

	KeyFairness         *bool     `json:"key_fairness"`
	KeyRateLimit        *rateText `json:"key_rate_limit"`
	KeyConcurrencyLimit *int32    `json:"key_concurrency_limit"`
	RateBurst           *bool     `json:"rate_burst"`
	Unique              *bool     `json:"unique"`
}

func (b *limitsBody) restrictions() []string {
	return []string{
		"key_ordering", "rate_limit", "concurrency_limit", "priorities",
		"key_fairness", "key_rate_limit", "key_concurrency_limit", "rate_burst", "unique",
	}
}

// rateText is a rate limit in a request body: a string with a unit, or a number of jobs a second.
type rateText string

// UnmarshalJSON accepts a number or a string.
func (r *rateText) UnmarshalJSON(data []byte) error {
	if *r = rateText(data); data[0] == '"' {
		return json.Unmarshal(data, (*string)(r))
	}
	return nil
}

// configs returns the changes of the group's configs. The metadata validates their values.
func (b *limitsBody) configs() (map[string]*string, error) {
	set := map[string]*string{}
	put := func(name, value string, isDefault bool) {
		if set[name] = nil; !isDefault { // A cluster at any feature level accepts a default.
			set[name] = &value
		}
	}
	putSwitch := func(name string, on *bool, byDefault bool) {
		if on != nil {
			put(name, strconv.FormatBool(*on), *on == byDefault)
		}
	}
	putLimits := func(rateName string, text *rateText, concurrencyName string, n *int32) {
		if text != nil {
			rate, ok := metadata.ParseRate(string(*text))
			put(rateName, string(*text), ok && rate == 0)
		}
		if n != nil {
			put(concurrencyName, strconv.Itoa(int(*n)), *n == 0)
		}
	}
	putSwitch(metadata.ConfigShareOrdering, b.KeyOrdering, false)
	putSwitch(metadata.ConfigShareFairness, b.KeyFairness, false)
	putSwitch(metadata.ConfigShareUnique, b.Unique, false)
	putSwitch(metadata.ConfigShareBurst, b.RateBurst, true)
	putLimits(metadata.ConfigShareRate, b.RateLimit,
		metadata.ConfigShareConcurrency, b.ConcurrencyLimit)
	putLimits(metadata.ConfigShareKeyRate, b.KeyRateLimit,
		metadata.ConfigShareKeyConcurrency, b.KeyConcurrencyLimit)
	var items []string
	for i, p := range b.Priorities {
		if err := metadata.ValidTopicName(p.Topic); err != nil {
			return nil, invalidf("priorities[%d].topic: %v", i, err)
		}
		items = append(items, p.String())
	}
	if b.Priorities != nil {
		put(metadata.ConfigSharePriority, strings.Join(items, ","), len(items) == 0)
	}
	if len(set) == 0 {
		return nil, invalidf("give at least one of %s", strings.Join(b.restrictions(), ", "))
	}
	return set, nil
}

func showShareLimits(c *call) (any, error) {
	s, err := c.shares.GetSettings(c.ctx, c.group())
	return ShareSettings{groupIDOf(c.group()), s.IsPaused, limitsOf(&s)}, err
}

func changeShareLimits(c *call) (any, error) {
	var body limitsBody
	if err := readBody(c.request, &body); err != nil {
		return nil, err
	}
	set, err := body.configs()
	if err != nil {
		return nil, err
	}
	return c.changeSettings("share group limits changed", set)
}

func pauseShare(c *call) (any, error) {
	return c.changeSettings("share group paused",
		map[string]*string{metadata.ConfigSharePaused: new("true")})
}

func resumeShare(c *call) (any, error) {
	return c.changeSettings("share group resumed", map[string]*string{metadata.ConfigSharePaused: nil})
}

func (c *call) changeSettings(message string, set map[string]*string) (any, error) {
	s, err := c.shares.ChangeSettings(c.ctx, c.group(), set)
	switch {
	case errors.As(err, new(*metadata.ConfigError)):
		return nil, invalidf("%v", err)
	case errors.Is(err, metadata.ErrInvalidConfig): // The cluster's feature level is too low.
		return nil, problemf(kindRefused, "%v", err)
	case err != nil:
		return nil, err
	}
	fields := []zap.Field{zap.String("group", c.group())}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		fields = append(fields, zap.String(name, *cmp.Or(set[name], new("default"))))
	}
	c.audit(message, fields...)
	return ShareSettings{groupIDOf(c.group()), s.IsPaused, limitsOf(&s)}, nil
}
