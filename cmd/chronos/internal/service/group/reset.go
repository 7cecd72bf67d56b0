package group

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
)

// ErrHasMembers refuses a reset, and is a warning in its dry run.
var ErrHasMembers = service.Codef(kerr.NonEmptyGroup,
	"the group has members, which would overwrite the new offsets; stop its consumers first")

// Reset is a request for new committed offsets.
type Reset struct {
	// An empty Topic selects the partitions with committed offsets. A negative Partition selects all
	// partitions of Topic. With a Topic, a missing group is created.
	Topic     string
	Partition int32
	// Time is a ListOffsets timestamp. It is the target unless Offset or Shift is set.
	Time   int64
	Offset *int64
	Shift  *int64 // relative to the committed offset
	DryRun bool
	// MayRead, unless it is nil, checks each topic. OffsetCommit does that too, but it would still
	// commit the offsets of the other topics.
	MayRead func(topic string) bool
	// Review, unless it is nil, may change or refuse the plan.
	Review func(*Moves) error
}

// Move is one partition's old and new offset.
type Move struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      *int64 `json:"from"` // nil if the group had no offset
	To        int64  `json:"to"`
}

// Moves lists the changes that a reset has made or, in a dry run, would make.
type Moves struct {
	Moves    []Move   `json:"moves"`
	Warnings []string `json:"warnings,omitempty"`
	Preview  string   `json:"preview,omitempty"` // the token of a dry run over HTTP
}

// Run commits new offsets for a group that has no members. A dry run also works while it has some.
func (r Reset) Run(ctx context.Context, c service.Cluster, id string) (Moves, error) {
	g, err := find(ctx, c, id, r.Topic != "")
	if err != nil {
		return Moves{}, err
	}
	if len(g.Members) > 0 && !r.DryRun {
		return Moves{}, ErrHasMembers
	}
	q := service.OffsetQuery{Topics: []string{r.Topic}, Time: r.Time}
	q.Needs = func(topic string, index int32) bool { return r.selects(g, partitionID{topic, index}) }
	if r.Topic == "" {
		q.Topics = g.Topics()
	}
	if r.Offset != nil || r.Shift != nil {
		q.Time = service.Latest
	}
	topics, err := c.Offsets(ctx, q)
	if err != nil {
		return Moves{}, err
	}
	plan, err := r.plan(g, topics)
	if err == nil && r.Review != nil {
		err = r.Review(&plan)
	}
	if err != nil || r.DryRun {
		return plan, err
	}
	return plan, commitMoves(ctx, c.Coordinator(id), id, plan.Moves, topics)
}

func (r Reset) selects(g *Group, p partitionID) bool {
	if r.Topic != "" {
		return r.Partition < 0 || r.Partition == p.index
	}
	_, isCommitted := g.committed[p]
	return isCommitted
}

func (r Reset) plan(g *Group, topics map[string]service.Topic) (plan Moves, _ error) {
	if len(g.Members) > 0 {
		plan.Warnings = append(plan.Warnings, ErrHasMembers.Error())
	}
	needed := map[string]bool{r.Topic: true} // The members may subscribe to further topics.
	for p := range g.committed {
		needed[p.topic] = true
	}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		moves, err := r.planTopic(g, name, topics[name])
		if err != nil && needed[name] {
			return plan, err
		}
		plan.Moves = append(plan.Moves, moves...)
		if left := len(topics[name].Partitions) - len(moves); left > 0 && r.Topic == "" {
			plan.Warnings = append(plan.Warnings, fmt.Sprintf("the reset leaves out %s of %s without a "+
				"committed offset; name the topic to reset all its partitions",
				output.CountOf(int64(left), "partition"), name))
		}
	}
	switch unknown := kerr.UnknownTopicOrPartition; {
	case len(plan.Moves) > 0:
		return plan, nil
	case r.Topic == "":
		return plan, service.Errorf("the group has no committed offsets; name the topic to reset")
	case len(topics) == 0:
		return plan, service.Codef(unknown, "there is no topic %s", output.NameCell(r.Topic))
	default:
		return plan, service.Codef(unknown, "there is no partition %d of %s; its last one is %d",
			r.Partition, r.Topic, len(topics[r.Topic].Partitions)-1)
	}
}

func (r Reset) planTopic(g *Group, name string, t service.Topic) (moves []Move, _ error) {
	for i, o := range t.Partitions {
		p := partitionID{name, int32(i)}
		switch from := g.committed[p].offset; {
		case !r.selects(g, p):
		case len(moves) == 0 && r.MayRead != nil && !r.MayRead(name):
			return nil, service.Codef(kerr.TopicAuthorizationFailed,
				"the request needs Read on topic %q", name)
		case o.Err != nil:
			return nil, service.Codef(kerr.LeaderNotAvailable, "the offsets of partition %s-%d are "+
				"unknown (%v); nothing was changed, so try again", name, i, o.Err)
		case r.Shift != nil && from == nil:
			return nil, service.Errorf(
				"there is no committed offset to shift in %s-%d; choose another target", name, i)
		default:
			moves = append(moves, Move{name, p.index, from, r.target(o, from)})
		}
	}
	return moves, t.Err
}

// target returns the new offset, clamped to the start and the end of the partition.
func (r Reset) target(o service.Offsets, committed *int64) int64 {
	offset := *cmp.Or(r.Offset, &o.At)
	if r.Shift != nil {
		// Limit the shift first, so that the sum cannot overflow.
		offset = *committed + min(*r.Shift, o.End-*committed)
	}
	return max(o.Start, min(offset, o.End))
}

func commitMoves(
	ctx context.Context, coordinator kmsg.Requestor, id string, moves []Move,
	topics map[string]service.Topic,
) error {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = id
	for i, m := range moves {
		if i == 0 || moves[i-1].Topic != m.Topic {
			request.Topics = append(request.Topics,
				kmsg.OffsetCommitRequestTopic{Topic: m.Topic, TopicID: topics[m.Topic].ID})
		}
		t := &request.Topics[len(request.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{
			Partition: m.Partition, Offset: m.To, LeaderEpoch: -1,
		})
	}
	response, err := request.RequestWith(ctx, coordinator)
	if err != nil {
		return err
	}
	var failures []int16
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				failures = append(failures, p.ErrorCode)
			}
		}
	}
	switch {
	case len(failures) == 0:
		return nil
	case len(failures) < len(moves):
		return service.Codef(kerr.UnknownServerError, "%d of %d offsets were not changed; try again: %v",
			len(failures), len(moves), service.ErrorOf(failures[0], nil))
	case failures[0] == kerr.UnknownMemberID.Code, failures[0] == kerr.RebalanceInProgress.Code:
		return ErrHasMembers // A member has joined in the meantime.
	}
	return service.ErrorOf(failures[0], nil)
}
