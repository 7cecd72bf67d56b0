package security

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// pendingReport counts the pending records of the topics that lose a writer. The server delivers
// these records regardless, which an administrator who revokes access may not expect.
type pendingReport struct {
	Pending []pendingTopic `json:"pending"`
	// IsIncomplete means that a count is missing, for example for lack of a permission.
	IsIncomplete bool `json:"pending_incomplete,omitempty"`
}

type pendingTopic struct {
	Topic   string `json:"topic"`
	Records int64  `json:"records"`
}

// countPending reports on the topics to which rules allow writes. It never fails, because a missing
// count must not prevent a revocation.
func (a admin) countPending(ctx context.Context, rules []acl.Rule) pendingReport {
	topics, err := a.writableTopics(ctx, rules)
	report := pendingReport{Pending: []pendingTopic{}, IsIncomplete: err != nil}
	for some := range slices.Chunk(topics, requestItemsMax) {
		states := remote.TopicStates(ctx, a, some, metadata.StatePending)
		for _, topic := range some {
			if n, isKnown := states[topic][metadata.StatePending]; !isKnown {
				report.IsIncomplete = true
			} else if n > 0 {
				report.Pending = append(report.Pending, pendingTopic{topic, n})
			}
		}
		if states == nil {
			break // The broker does not respond.
		}
	}
	return report
}

// writableTopics returns the sorted names of the visible topics to which rules allow writes.
func (a admin) writableTopics(ctx context.Context, rules []acl.Rule) (topics []string, _ error) {
	rules = slices.DeleteFunc(slices.Clone(rules), func(r acl.Rule) bool {
		return r.Type != acl.Topic || isDeny(r) || r.Operation != acl.Write && r.Operation != acl.All
	})
	if len(rules) == 0 {
		return nil, nil
	}
	response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, a)
	if err != nil {
		return nil, err
	}
	for _, t := range response.Topics {
		covers := func(r acl.Rule) bool { return r.Covers(*t.Topic) }
		if t.Topic != nil && !t.IsInternal && slices.ContainsFunc(rules, covers) {
			topics = append(topics, *t.Topic)
		}
	}
	slices.Sort(topics)
	return topics, nil
}

func isDeny(r acl.Rule) bool { return r.Permission == acl.Deny }

func (r pendingReport) lines() (lines []string) {
	for _, t := range r.Pending {
		lines = append(lines, fmt.Sprintf("pending records in %s: %d", visible(t.Topic), t.Records))
	}
	if r.IsIncomplete {
		lines = append(lines, "the pending records of some topics could not be counted")
	}
	if len(lines) == 0 {
		return nil
	}
	return append(lines,
		"note: pending records are still delivered, and recurring records continue, whoever wrote them",
		"  list them:   chronos schedule list --topic TOPIC",
		"  cancel one:  chronos schedule cancel TOPIC PARTITION POSITION")
}
