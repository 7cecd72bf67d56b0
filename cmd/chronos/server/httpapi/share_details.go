package httpapi

import (
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file has the parts of a Share that only a page needs. They ask every broker, so an
// autoscaler that polls a group does not get them.

// ShareSource is a topic whose records are the jobs of a group.
type ShareSource struct {
	Topic     string `json:"topic"`
	Scheduled int64  `json:"scheduled"`
	// Retry is nil unless the caller may read the configs of both the group and the topic.
	Retry *RetryPolicy `json:"retry,omitempty"`
}

// RetryPolicy is the policy in effect, after all defaults and overrides.
type RetryPolicy struct {
	Attempts      int64   `json:"attempts"`
	LockMs        int64   `json:"lock_ms"`
	BackoffMs     int64   `json:"backoff_ms"`
	BackoffFactor float64 `json:"backoff_factor"`
	BackoffMaxMs  int64   `json:"backoff_max_ms"`
	BackoffJitter float64 `json:"backoff_jitter"`
	TimeoutMs     int64   `json:"timeout_ms,omitempty"`
}

// ShareHistory has the recent counts of a group's jobs, oldest first.
type ShareHistory struct {
	StepMs int64        `json:"step_ms"`
	Points []SharePoint `json:"points"`
}

// SharePoint is a shares.Point with its time.
type SharePoint struct {
	AtMs          int64   `json:"at_ms"`
	Ready         int64   `json:"ready"`
	Running       int64   `json:"running"`
	Retrying      int64   `json:"retrying"`
	Blocked       int64   `json:"blocked"`
	CompletedRate float64 `json:"completed_rate"`
	DeadRate      float64 `json:"dead_rate"`
	DroppedRate   float64 `json:"dropped_rate"`
}

// boolean returns false for an absent parameter.
func (q query) boolean(name string) (bool, error) {
	text, err := q.text(name, false)
	if text == nil || err != nil {
		return false, err
	}
	value, err := strconv.ParseBool(*text)
	if err != nil {
		return false, invalidf("%s is %.40q; want true or false", name, *text)
	}
	return value, nil
}

// countWithPending counts the jobs of groups, and the pending records of all topics. It does both
// at once, so that a broker that does not respond delays the page only once.
func (c *call) countWithPending(
	queries []queues.CountQuery,
) (all map[string]*queues.Counts, pending map[string]int64, unreachable []int32) {
	if len(queries) == 0 {
		return nil, nil, nil
	}
	var counting sync.WaitGroup
	// The goroutine ends with c.ctx, and counting.Wait below waits for it.
	counting.Go(func() { all, unreachable = c.Shares.Count(c.ctx, queries) })
	g := c.Overviews.Gather(c.ctx, overview.Parts{Topics: true})
	counting.Wait()
	pending = make(map[string]int64, len(g.Topics))
	for _, t := range g.Topics {
		pending[t.Topic] = t.Pending
	}
	return all, pending, sortedSet(append(unreachable, g.Unreachable...))
}

// addDetails adds the scheduled jobs, the retry policies and the history.
func (c *call) addDetails(s *Share, d *queues.Description) {
	q := queues.CountQuery{Group: []byte(c.group()), Details: true}
	all, pending, unreachable := c.countWithPending([]queues.CountQuery{q})
	s.Unreachable = unreachable
	counts := all[c.group()]
	if counts == nil {
		counts = &queues.Counts{}
	}
	visible := queues.CountByTopic(d.Partitions)
	for _, topic := range slices.Sorted(maps.Keys(visible)) {
		source := ShareSource{Topic: topic, Scheduled: pending[topic]}
		if p, ok := counts.Retries[topic]; ok && c.sees(acl.DescribeConfigs, acl.OfGroup(c.group())) &&
			c.seesTopic(acl.DescribeConfigs, topic) {
			source.Retry = &RetryPolicy{
				p.Attempts, p.LockMs, p.BackoffMs, p.Factor, p.MaxMs, p.Jitter, p.TimeoutMs,
			}
		}
		s.Sources, s.Jobs.Scheduled = append(s.Sources, source), s.Jobs.Scheduled+source.Scheduled
	}
	for topic := range counts.Retries {
		if _, ok := visible[topic]; !ok { // The history would reveal the jobs of a hidden topic.
			return
		}
	}
	s.History = historyOf(counts.History, int64(c.now()))
}

func historyOf(points []queues.Point, nowMs int64) *ShareHistory {
	if len(points) == 0 {
		return nil
	}
	h := &ShareHistory{StepMs: queues.HistoryStep.Milliseconds()}
	for i, p := range points {
		at := (nowMs/h.StepMs - int64(len(points)-1-i)) * h.StepMs
		h.Points = append(h.Points, SharePoint{
			at, p.Ready, p.Running, p.Retrying, p.Blocked, p.CompletedRate, p.DeadRate, p.DroppedRate,
		})
	}
	return h
}
