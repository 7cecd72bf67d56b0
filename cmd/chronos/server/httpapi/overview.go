package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"maps"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file has the summaries that pages poll. They are partial if a broker does not respond.

// Overviews is the backend for the overview and the brokers. *overview.Node implements it.
type Overviews interface {
	Gather(context.Context, overview.Parts) *overview.Gathered
}

// onOverview restricts the overview to the topics that the caller may describe. It refuses an
// anonymous caller who may describe neither a topic nor the cluster.
func onOverview(c *call) error {
	if !c.authorizer().Holds(c.caller.Client, acl.Describe, acl.OfCluster()) {
		return c.restrict(acl.Topic, acl.Describe)
	}
	c.allows = func(topic string) bool { return c.seesTopic(acl.Describe, topic) }
	return nil
}

func showOverview(c *call) (any, error) {
	seesCluster := c.sees(acl.Describe, acl.OfCluster())
	g := c.Overviews.Gather(c.ctx, overview.Parts{Topics: true, Traffic: seesCluster})
	return g.Overview(c.allows, seesCluster), nil
}

func listBrokers(c *call) (any, error) {
	return c.Overviews.Gather(c.ctx, overview.Parts{Check: true}).Brokers(c.Schedules.ClusterReport(),
		func(s topology.BrokerState) string { return brokerOf(s).State }), nil
}

// JobCounts counts the jobs of a share group in the topics that the caller may describe.
type JobCounts struct {
	Ready    int64 `json:"ready"` // includes the undelivered offsets
	Running  int64 `json:"running"`
	Retrying int64 `json:"retrying"`
	Blocked  int64 `json:"blocked"`
	// Dead is nil if the caller may not read the dead-letter topic, or if that topic is unavailable.
	Dead           *int64 `json:"dead,omitempty"`
	DeadIsEstimate bool   `json:"dead_is_estimate,omitempty"`
	// IsPartial means that Ready leaves out a partition whose leader has not responded.
	IsPartial bool `json:"partial,omitempty"`
	// Scheduled is counted only for a list with counts, and for a Share with details.
	Scheduled int64 `json:"scheduled,omitempty"`
}

func (c *call) jobCounts(
	topics map[string]queues.TopicCounts, letters *queues.LetterCount,
) *JobCounts {
	j, unwritten := &JobCounts{}, int64(0)
	for name, t := range topics {
		if c.seesTopic(acl.Describe, name) {
			j.Ready, j.Running = j.Ready+t.Ready+t.Undelivered, j.Running+t.Acquired
			j.Retrying, j.Blocked = j.Retrying+t.Waiting, j.Blocked+t.Blocked
			unwritten, j.IsPartial = unwritten+t.Dead, j.IsPartial || t.IsPartial
		}
	}
	if letters != nil {
		j.Dead, j.DeadIsEstimate = new(unwritten+letters.Count), letters.IsEstimate
	}
	return j
}

// describedJobs counts the jobs of a group that has just been described.
func (c *call) describedJobs(d *queues.Description) *JobCounts {
	var letters *queues.LetterCount
	if d.DeadLetterTopic == "" {
		letters = &queues.LetterCount{}
	} else if c.seesTopic(acl.Read, d.DeadLetterTopic) {
		q := queues.CountQuery{Group: []byte(c.group()), DeadLetters: true}
		all, _ := c.Shares.Count(c.ctx, []queues.CountQuery{q})
		if counts := all[c.group()]; counts != nil {
			letters = counts.DeadLetters
		}
	}
	return c.jobCounts(queues.CountByTopic(d.Partitions), letters)
}

// sharesQuery lists the query parameters of a page of share groups.
var sharesQuery = []string{"counts", "search", "limit", "cursor"}

// sharePage selects a page of share groups.
type sharePage struct {
	hasCounts bool
	search    string // in lower case
	limit     int
	after     string // the last group of the previous page
}

func (q query) sharePage() (p sharePage, err error) {
	text := func(name string) *string { return q.param(name, name == "search", &err) }
	counts, search, cursor := text("counts"), text("search"), text("cursor")
	p.limit = int(*cmp.Or(int32Param(text("limit"), "limit", &err), new(int32(limitDefault))))
	if err != nil {
		return p, err
	}
	if p.limit < 1 || p.limit > limitMax {
		return p, invalidf("limit is %d; want 1 to %d", p.limit, limitMax)
	}
	if search != nil {
		p.search = strings.ToLower(*search)
	}
	if counts != nil {
		p.hasCounts, err = q.boolean("counts")
		if err != nil {
			return p, err
		}
	}
	if cursor != nil {
		after, err := base64.RawURLEncoding.DecodeString(*cursor)
		p.after = string(after)
		if err != nil {
			return p, jobs.ErrBadCursor
		}
	}
	return p, nil
}

// pageOfShares serves a list of share groups that has any query parameter.
func pageOfShares(c *call) (any, error) {
	p, err := c.query.sharePage()
	if err != nil {
		return nil, err
	}
	all, unreachable := c.Shares.Survey(c.ctx)
	all = slices.DeleteFunc(all, func(l queues.Listed) bool {
		return l.Group <= p.after || !strings.Contains(strings.ToLower(l.Group), p.search) ||
			c.allows != nil && !c.allows(l.Group)
	})
	page := all[:min(len(all), p.limit)]
	list := c.shareList(page)
	list.Unreachable = unreachable
	if len(page) < len(all) {
		list.NextCursor = base64.RawURLEncoding.EncodeToString([]byte(page[len(page)-1].Group))
	}
	if p.hasCounts {
		c.addCounts(&list, page)
	}
	return list, nil
}

// addCounts adds the counts of the groups that describeShare would show to the caller.
func (c *call) addCounts(list *ShareList, page []queues.Listed) {
	var queries []queues.CountQuery
	for _, l := range page {
		if c.sees(acl.Describe, acl.OfGroup(l.Group)) {
			queries = append(queries, queues.CountQuery{
				Group: []byte(l.Group), Unfinished: true,
				DeadLetters: l.DeadLetterTopic == "" || c.seesTopic(acl.Read, l.DeadLetterTopic),
			})
		}
	}
	all, pending, unreachable := c.countWithPending(queries)
	list.Unreachable = sortedSet(append(list.Unreachable, unreachable...))
	isHidden := func(topic string) bool { return !c.seesTopic(acl.Describe, topic) }
	for i, l := range page {
		counts := all[l.Group]
		if counts == nil || slices.ContainsFunc(counts.Subscribed, isHidden) {
			continue
		}
		topics := slices.AppendSeq(append([]string{}, counts.Subscribed...), maps.Keys(counts.Topics))
		g := &list.Groups[i]
		g.HTTPWorkers = counts.HTTPWorkers
		g.MemberCount, g.Topics = &counts.Members, slices.DeleteFunc(sortedSet(topics), isHidden)
		g.Jobs, g.IsBraking = c.jobCounts(counts.Topics, counts.DeadLetters), counts.IsBraking
		for _, topic := range g.Topics {
			g.Jobs.Scheduled += pending[topic]
		}
	}
}

func sortedSet[T int32 | string](all []T) []T {
	slices.Sort(all)
	return slices.Compact(all)
}
