package flow

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// TopicID identifies a topic.
type TopicID = assignor.TopicID

// Limits are a group's limits over all partitions. A zero value means no limit.
type Limits struct {
	Rate        float64 `json:"Rate"`                 // jobs started per second
	Concurrency int     `json:"Concurrency"`          // jobs acquired at once
	HasNoBurst  bool    `json:"HasNoBurst,omitempty"` // see PaceOf
}

func (l Limits) isSet() bool { return l.Rate > 0 || l.Concurrency > 0 }

// Policy is a group's configuration.
type Policy struct {
	Limits
	// Topics lists the topics in strict order of priority, or with a weight for each. Other topics
	// come last, or have weight 1.
	Topics []Topic
}

// Topic is an item of Policy.Topics.
type Topic struct {
	ID     TopicID
	Weight int // 0 for a strict order
}

// IsActive reports whether the policy restricts anything.
func (p *Policy) IsActive() bool { return p.isSet() || len(p.Topics) > 0 }

func (p *Policy) isWeighted() bool { return len(p.Topics) > 0 && p.Topics[0].Weight > 0 }

// rank returns the position of a topic in a strict order.
func (p *Policy) rank(id TopicID) int {
	if i := slices.IndexFunc(p.Topics, func(t Topic) bool { return t.ID == id }); i >= 0 {
		return i
	}
	return len(p.Topics)
}

func (p *Policy) weight(id TopicID) float64 {
	if i := p.rank(id); i < len(p.Topics) {
		return float64(max(p.Topics[i].Weight, 1))
	}
	return 1
}

// Report tells the coordinator what a leader has started, and what it would like to start.
type Report struct {
	Broker uint64 `json:"Broker"` // identifies the sender's process
	Limits
	Lock time.Duration `json:"Lock"` // the group's lock duration
	// Starts counts the acquisitions in the exchange's changes. Wants counts the jobs for which
	// fetches are waiting.
	Starts int `json:"Starts"`
	Wants  int `json:"Wants"`

	// Ready lists the topics in which the leader has jobs to deliver.
	Ready []TopicID `json:"Ready"`
	// Rounds has the jobs started since the last report, and Window is the largest window that the
	// leader has used. Both are set only for weighted topics; see Gate.Shares.
	Rounds []Rounds `json:"Rounds"`
	Window float64  `json:"Window"`
}

// Rounds is a number of jobs of a topic, divided by its weight. Weighted topics are served so that
// their rounds stay equal.
type Rounds struct {
	Topic  TopicID `json:"Topic"`
	Rounds float64 `json:"Rounds"`
}

// Validate checks a report from another broker.
func (r *Report) Validate() error {
	isBad := func(n float64) bool { return n < 0 || n > math.MaxInt32 }
	if isBad(r.Rate) || isBad(r.Window) || min(r.Concurrency, r.Starts, r.Wants) < 0 || r.Lock < 0 ||
		slices.ContainsFunc(r.Rounds, func(t Rounds) bool { return isBad(t.Rounds) }) {
		return errors.New("a number in the report of a share group's limits is out of range")
	}
	return nil
}

// Advice is the coordinator's response to a Report.
type Advice struct {
	// IsRefused means that the reported starts would exceed a limit, so their jobs must not be sent.
	IsRefused bool `json:"IsRefused"`
	// Permits is how many jobs the leader may start. It replaces the permits of earlier responses.
	Permits int `json:"Permits"`
	// OthersStarted means that this leader waits for permits, and that another has started a job since
	// the last report.
	OthersStarted bool `json:"OthersStarted,omitempty"`
	// Ready lists the topics in which other leaders have jobs that every member could take.
	Ready []TopicID `json:"Ready"`
	// Leads says how far each weighted topic is ahead of the ready topic that is furthest behind.
	Leads []Rounds `json:"Leads"`
}
