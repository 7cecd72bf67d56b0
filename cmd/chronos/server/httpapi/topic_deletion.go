package httpapi

import (
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file describes a topic with its queues, which is the preview of its deletion.

// TopicWithQueues is a topic with everything that its deletion destroys.
type TopicWithQueues struct {
	admin.TopicDetail
	Queues []TopicQueue `json:"queues"`
	// IsPartial means that queues or their counts may be missing.
	IsPartial bool   `json:"queues_partial,omitempty"`
	Preview   string `json:"preview,omitempty"`
}

// TopicQueue is a share group that reads a topic, or keeps its dead jobs there.
type TopicQueue struct {
	GroupID
	// Jobs has the unfinished jobs in the topic, and all dead jobs. It is nil if they are unknown.
	Jobs           *JobCounts `json:"jobs,omitempty"`
	HasDeadLetters bool       `json:"dead_letters,omitempty"`
}

func describeTopic(c *call, a *admin.Client) (any, error) {
	hasQueues, err := c.query.boolean("queues")
	if err != nil {
		return nil, err
	}
	return paged(c, func(q admin.Query) (any, error) {
		d, err := a.Topic(c.ctx, c.topicInPath(), q)
		if err != nil || !hasQueues {
			return d, err
		}
		t, losses := c.withQueues(&d)
		b, err := c.bind(Confirmation{DryRun: true}, "", nil)
		b.Losses = losses
		_, t.Preview = b.next("")
		return t, err
	})
}

func deleteTopic(c *call, a *admin.Client) (any, error) {
	preview, err := c.query.text("preview", false)
	if err == nil && preview != nil {
		err = c.checkDeletion(a, preview)
	}
	if err != nil {
		return nil, err
	}
	return a.DeleteTopic(c.ctx, c.topicInPath())
}

func (c *call) checkDeletion(a *admin.Client, preview *string) error {
	b, err := c.bind(Confirmation{Preview: preview}, "", nil)
	if err == nil { // The check describes the topic, and Delete on the cluster does not allow that.
		err = c.authorize(acl.OfTopic(c.topicInPath()), acl.Describe)
	}
	if err != nil {
		return err
	}
	d, err := a.Topic(c.ctx, c.topicInPath(), admin.Query{})
	if err != nil {
		return err
	}
	_, losses := c.withQueues(&d)
	if err := service.Unshown(losses, b.Losses); err != nil {
		return problemf(kindStale, "%v", err)
	}
	return nil
}

// withQueues adds the queues that the caller may describe.
func (c *call) withQueues(d *admin.TopicDetail) (t TopicWithQueues, losses service.Losses) {
	topic := d.Summary.Topic
	all, unreachable := c.Shares.Survey(c.ctx)
	all = slices.DeleteFunc(all, func(l queues.Listed) bool { return !c.seesGroup(l.Group) })
	queries := make([]queues.CountQuery, len(all))
	for i, l := range all {
		queries[i] = queues.CountQuery{
			Group: []byte(l.Group), Unfinished: true,
			DeadLetters: l.DeadLetterTopic == "" || c.seesTopic(acl.Read, l.DeadLetterTopic),
		}
	}
	counts, uncounted := c.Shares.Count(c.ctx, queries)
	t = TopicWithQueues{*d, []TopicQueue{}, len(unreachable)+len(uncounted) > 0, ""}
	losses.AddTopic(topic, d.ID, d.Summary.Records, d.Summary.Pending)
	for _, l := range all {
		q := TopicQueue{GroupID: groupIDOf(l.Group), HasDeadLetters: l.DeadLetterTopic == topic}
		var unfinished *int64
		if one := counts[l.Group]; one == nil {
			t.IsPartial = true
		} else if jobs, reads := one.Topics[topic]; reads || q.HasDeadLetters ||
			slices.Contains(one.Subscribed, topic) {
			q.Jobs = c.jobCounts(map[string]queues.TopicCounts{topic: jobs}, one.DeadLetters)
		}
		if j := q.Jobs; j != nil && !j.IsPartial {
			unfinished = new(j.Ready + j.Running + j.Retrying + j.Blocked)
		}
		if q.Jobs != nil || q.HasDeadLetters {
			t.Queues = append(t.Queues, q)
			losses.AddQueue(topic, l.Group, unfinished)
		}
	}
	if t.IsPartial {
		losses.AddUnknownQueues()
	}
	return t, losses
}
