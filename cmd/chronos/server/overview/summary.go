package overview

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/log/clock"
)

// The sizes of the lists in an Overview. Paused topics follow the busiest ones.
const (
	busiestTopicsMax = 10
	topicsMax        = 20
	limitsMax        = 8
)

// Overview is the response of /v1/overview.
type Overview struct {
	NowMs             clock.UnixMs `json:"now_ms"`
	Version           string       `json:"version"`
	Pending           int64        `json:"pending"`
	TopicsWithPending int          `json:"topics_with_pending"`
	Topics            []Topic      `json:"topics"`
	// These fields are nil unless the caller may describe the cluster.
	Health  *Health  `json:"health,omitempty"`
	Traffic *Traffic `json:"traffic,omitempty"`
	Limits  []Limit  `json:"limits,omitzero"`

	Unreachable []int32 `json:"unreachable,omitempty"`
}

// Topic summarizes the pending records of a topic.
type Topic struct {
	Topic     string       `json:"topic"`
	Pending   int64        `json:"pending"`
	NextDueMs clock.UnixMs `json:"next_due_ms,omitempty"`
	Paused    bool         `json:"paused"` // in any partition
}

// Health is the health of all brokers.
type Health struct {
	Status     string      `json:"status"`
	Conditions []Condition `json:"conditions"` // the most severe first
}

// Condition is an active health condition.
type Condition struct {
	Name    string          `json:"name"`
	Broker  *int32          `json:"broker,omitempty"` // nil for a single node or the whole cluster
	Level   condition.Level `json:"level"`
	Summary string          `json:"what"`
	Remedy  string          `json:"do"`
	Seconds int64           `json:"seconds"`
}

// Limit is the usage of a limited resource.
type Limit struct {
	Name   string `json:"name"`
	Broker *int32 `json:"broker,omitempty"` // as in Condition
	Used   int64  `json:"used"`
	Limit  int64  `json:"limit"`
	Unit   string `json:"unit"`
	Remedy string `json:"do"`
}

// Values of Limit.Unit.
const (
	unitBytes = "bytes"
	unitCount = "count"
)

func (l *Limit) ratio() float64 { return condition.Limit{Used: l.Used, Max: l.Limit}.Ratio() }

// Overview combines the reports for a caller. seesTopic is nil if the caller sees all topics.
func (g *Gathered) Overview(seesTopic func(name string) bool, seesCluster bool) *Overview {
	o := &Overview{
		NowMs: g.Now, Version: g.Reports[0].Version, Topics: []Topic{}, Unreachable: g.Unreachable,
	}
	for _, t := range g.Topics {
		if seesTopic != nil && !seesTopic(t.Topic) {
			continue
		}
		o.Pending += t.Pending
		if t.Pending > 0 {
			o.TopicsWithPending++
		}
		if len(o.Topics) < busiestTopicsMax || t.Paused && len(o.Topics) < topicsMax {
			o.Topics = append(o.Topics, t)
		}
	}
	if seesCluster {
		o.Health, o.Traffic, o.Limits = g.health(), g.traffic(), g.limits()
	}
	return o
}

// health lists a condition of the cluster once, in its most severe form. The cluster is unready
// only if no broker is ready.
func (g *Gathered) health() *Health {
	h := &Health{Status: health.StatusUnready, Conditions: []Condition{}}
	for _, r := range g.Reports {
		if r.Unready == "" {
			h.Status = health.StatusOK
		}
		for _, c := range r.Conditions {
			i := slices.IndexFunc(h.Conditions, func(other Condition) bool {
				return other.Name == c.Name && other.Broker == nil && c.Broker == nil
			})
			if i < 0 {
				h.Conditions = append(h.Conditions, c)
				continue
			}
			seconds := max(h.Conditions[i].Seconds, c.Seconds)
			if c.Level > h.Conditions[i].Level {
				h.Conditions[i] = c
			}
			h.Conditions[i].Seconds = seconds
		}
	}
	switch {
	case len(h.Conditions) > 0 && h.Status == health.StatusOK:
		h.Status = health.StatusDegraded
	case len(h.Conditions) == 0 && h.Status == health.StatusUnready: // No check has noticed it yet.
		h.Conditions = []Condition{{
			Name: health.StatusUnready, Level: condition.Failing, Summary: g.Reports[0].Unready,
			Remedy: "wait a few seconds; if this lasts, run chronos doctor",
		}}
	}
	slices.SortFunc(h.Conditions, func(a, b Condition) int {
		return cmp.Or(cmp.Compare(b.Level, a.Level), cmp.Compare(a.Name, b.Name),
			compareBrokers(a.Broker, b.Broker))
	})
	return h
}

// limits returns the fullest limits, each for the broker on which it is fullest.
func (g *Gathered) limits() []Limit {
	var all []Limit
	for _, r := range g.Reports {
		all = append(all, r.Limits...)
	}
	slices.SortFunc(all, func(a, b Limit) int {
		return cmp.Or(cmp.Compare(b.ratio(), a.ratio()), cmp.Compare(a.Name, b.Name),
			compareBrokers(a.Broker, b.Broker))
	})
	fullest := []Limit{}
	for _, l := range all {
		isListed := slices.ContainsFunc(fullest, func(other Limit) bool { return other.Name == l.Name })
		if !isListed && len(fullest) < limitsMax {
			fullest = append(fullest, l)
		}
	}
	return fullest
}

// compareBrokers puts the cluster before its brokers.
func compareBrokers(a, b *int32) int {
	none := new(int32(-1))
	return cmp.Compare(*cmp.Or(a, none), *cmp.Or(b, none))
}
