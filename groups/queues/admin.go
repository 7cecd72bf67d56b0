package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// Errors of the admin operations, in addition to the errors of package groups.
var (
	// ErrRefused means that the operation is not possible in the current state. The wrapping error
	// explains what to do.
	ErrRefused = errors.New("operation rejected")
	// ErrUnavailable means that a leader or a coordinator is currently unavailable.
	ErrUnavailable = errors.New("temporarily unavailable")
	// ErrNotAuthorized means that a TopicCheck has failed.
	ErrNotAuthorized = errors.New("not authorized")
)

// TopicCheck reports whether the caller of an admin operation may perform op on a topic. It runs on
// the broker that the caller has asked, before any RPC that reads or changes the topic.
type TopicCheck func(op acl.Operation, topic string) bool

// IsTransient reports whether a retry of the failed operation may succeed.
func IsTransient(err error) bool {
	return slices.ContainsFunc([]error{
		ErrUnavailable, cluster.ErrNoResponse, cluster.ErrNoMetadataQuorum, partition.ErrNotLeader,
		groups.ErrCoordinatorNotAvailable, groups.ErrCoordinatorLoading, groups.ErrNotCoordinator,
		ErrRemote,
	}, func(transient error) bool { return errors.Is(err, transient) })
}

var (
	listCall     = Call[none, []listedGroup]{Name: "list share groups"}
	describeCall = Call[describeRequest, GroupView]{Name: "describe share group"}
	resetCall    = Call[[]groups.ShareStart, none]{Name: "reset share group", Check: validStarts}
	// resetAsCall is used only for a user with a limit.
	resetAsCall = Call[resetRequest, none]{Name: "reset share group as user", Check: validReset}
)

func validStarts(q *[]groups.ShareStart) (err error) {
	for _, s := range *q {
		err = cmp.Or(err, ValidStart(s.Partition, s.Offset), validBaseline(s.Baseline))
	}
	return err
}

func validReset(q *resetRequest) error { return validStarts(&q.Starts) }

// Listed is an entry in the result of List.
type Listed struct {
	Group, State string
	Settings     Settings
	Blocked      map[string]int64 // the blocked jobs, by topic

	DeadLetterTopic string // empty if none is configured
	HTTPWorkers     int
}

type listedGroup struct {
	Group []byte `json:"Group"`
	State string `json:"State"`
	// Blocked is as in Listed.
	Blocked     map[string]int64 `json:"Blocked,omitempty"`
	HTTPWorkers int              `json:"HTTPWorkers,omitempty"`
}

func (n *Node) handleList(context.Context, string, *none) (all []listedGroup, err error) {
	if n.o.Replicas.Broker() != nil && n.o.AwaitsShards() {
		return nil, fmt.Errorf("%w: a leader change is in progress", groups.ErrCoordinatorLoading)
	}
	listings, err := n.o.Groups.List(groups.ListFilter{Types: []string{"share"}})
	blocked := n.blockedJobs()
	for _, l := range listings {
		all = append(all,
			listedGroup{[]byte(l.GroupID), l.State, blocked[l.GroupID], n.HTTPWorkers(l.GroupID)})
	}
	return all, err
}

// blockedJobs counts the blocked jobs of the groups that this node coordinates, by group and topic.
func (n *Node) blockedJobs() map[string]map[string]int64 {
	all, image := map[string]map[string]int64{}, n.o.Replicas.Image()
	for _, g := range n.o.Groups.ShareOverviews() {
		all[g.ID] = map[string]int64{}
		for _, p := range g.Partitions {
			blocked := p.State.Stats(math.MaxInt64).Blocked // That time needs no decoding.
			if topic := TopicOf(image, p.Partition); topic != nil && blocked > 0 {
				all[g.ID][topic.Name] += blocked
			}
		}
	}
	return all
}

// List returns the share groups of all running brokers, sorted by ID.
func (n *Node) List(ctx context.Context) ([]Listed, error) {
	var all []listedGroup
	nodes, _ := n.peers.Running(cluster.Serving)
	for _, r := range listCall.toAll(n, nodes, "", &none{}).Wait(ctx) {
		if r.Err != nil {
			return nil, r.Err
		}
		all = append(all, r.Response...)
	}
	return n.listed(all), nil
}

// listed sorts the groups that the coordinators have sent, and adds their configs.
func (n *Node) listed(sent []listedGroup) (all []Listed) {
	for _, l := range sent {
		group := string(l.Group)
		all = append(all, Listed{
			group, stateWith(l.HTTPWorkers, l.State), n.settingsOf(group), l.Blocked,
			n.DeadLetterTopic(group), l.HTTPWorkers,
		})
	}
	slices.SortFunc(all, func(a, b Listed) int { return strings.Compare(a.Group, b.Group) })
	// A group whose coordinator is moving can be listed by two brokers.
	return slices.CompactFunc(all, func(a, b Listed) bool { return a.Group == b.Group })
}

// describeRequest has options that avoid transferring the share states, which may be large.
type describeRequest struct {
	StartsOnly bool `json:"StartsOnly"` // reduces each state to its start offset
	Stats      bool `json:"Figures"`    // returns GroupView.Stats instead of the states
	// HTTPWorkers reports the group's active HTTP workers at the sender.
	HTTPWorkers []pull.WorkerID `json:"HTTPWorkers,omitempty"`
}

// GroupView is the coordinator's view of a share group.
type GroupView struct {
	share.Description
	Stats []Partition `json:"Figures,omitempty"`
	// Redrives is by partition of the dead-letter topic.
	Redrives map[int32]deadletter.Progress `json:"Redrives,omitempty"`
	// Origins is by restored topic, and is set only by Starts.
	Origins map[string][]deadletter.Origin `json:"Origins,omitempty"`

	HTTPWorkers int                      `json:"HTTPWorkers,omitempty"`
	OldestReady map[string]time.Duration `json:"OldestReady,omitempty"` // see Waiting.Oldest
}

func partitionsIn(measured []measurement) (all []Partition) {
	for _, m := range measured {
		all = append(all, m.Partition)
	}
	return all
}

func (n *Node) handleDescribe(
	ctx context.Context, group string, q *describeRequest,
) (d GroupView, err error) {
	d.Description, err = n.o.Groups.DescribeShares(group)
	if err != nil {
		return d, err
	}
	d.HTTPWorkers = n.noteHTTPWorkers(group, q.HTTPWorkers)
	if q.Stats {
		d.Stats = partitionsIn(n.measureOne(ctx, group, &d.Description))
		d.Partitions, d.OldestReady = nil, n.Health().Waiting[group].Oldest
	}
	if q.StartsOnly {
		d.Partitions = slices.Clone(d.Partitions)
		for i, p := range d.Partitions {
			d.Partitions[i].State = share.State{Next: p.State.Start()}
		}
	}
	deadLetterTopic := n.o.Replicas.Image().Topic(n.DeadLetterTopic(group))
	if deadLetterTopic == nil {
		return d, nil
	}
	d.Redrives, err = n.o.Groups.Redrives(group, deadLetterTopic.Name,
		groups.TopicID(deadLetterTopic.ID))
	if err == nil && q.StartsOnly {
		d.Origins, err = n.o.Groups.Origins(group)
	}
	return d, err
}

// Description is the result of Describe.
type Description struct {
	State           string
	Members         []Member
	HTTPWorkers     int         // see Node.HTTPWorkers
	Partitions      []Partition // sorted by topic and partition
	DeadLetterTopic string      // empty if none is configured
	Settings        Settings
	OldestReady     map[string]time.Duration // see Waiting.Oldest
}

// Member describes a member of a share group.
type Member struct {
	ID, ClientID, Host string
	Topics             []string
	Partitions         int // number of assigned partitions
	IsBraking          bool
}

// Starts returns the coordinator's view of a group, with each state reduced to its start offset.
func (n *Node) Starts(ctx context.Context, group string) (GroupView, error) {
	return describeCall.AtCoordinator(ctx, n, group, &describeRequest{StartsOnly: true})
}

// Describe returns a share group's members and its durable progress.
func (n *Node) Describe(ctx context.Context, group string) (Description, error) {
	known, err := describeCall.AtCoordinator(ctx, n, group, &describeRequest{Stats: true})
	if err != nil {
		return Description{}, err
	}
	d := Description{
		State: stateWith(known.HTTPWorkers, known.State), Settings: n.settingsOf(group),
		DeadLetterTopic: n.DeadLetterTopic(group), HTTPWorkers: known.HTTPWorkers,
		OldestReady: known.OldestReady, Partitions: known.Stats,
	}
	for _, m := range known.Members {
		d.Members = append(d.Members,
			Member{m.MemberID, m.ClientID, m.ClientHost, m.TopicNames, m.Assignment.Count(), m.IsBraking})
	}
	return d, nil
}

// SourceTopics returns the topics whose records a group may copy to its dead-letter topic: those
// in which it has state, and those to which its members subscribe. A missing group has none.
func (n *Node) SourceTopics(ctx context.Context, group string) (topics []string, _ error) {
	known, err := n.Starts(ctx, group)
	if errors.Is(err, share.ErrNotShareGroup) {
		return nil, nil
	}
	topics = TopicsWithState(n.o.Replicas.Image(), known.Partitions)
	for _, m := range known.Members {
		topics = append(topics, m.TopicNames...)
	}
	slices.Sort(topics)
	return slices.Compact(topics), err
}

// TopicsWithState returns the sorted names of the partitions' topics that still exist.
func TopicsWithState(image *metadata.Image, all []share.Progress) (topics []string) {
	for _, p := range all {
		if topic := TopicOf(image, p.Partition); topic != nil {
			topics = append(topics, topic.Name)
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// CreatesDeadLetterTopics reports whether the server creates a missing dead-letter topic.
func (n *Node) CreatesDeadLetterTopics() bool { return n.o.CreatesTopics }

// Reset specifies new start offsets for a share group.
type Reset struct {
	// An empty Topic selects all partitions in which the group has state. A Partition of -1 selects
	// all partitions of Topic.
	Topic     string
	Partition int32
	// Time is a ListOffsets timestamp, and is ignored if Offset is set. Offset is clamped to the range
	// of the log.
	Time   int64
	Offset *batch.Offset
	DryRun bool
	// May is required. The caller needs Read on every selected topic.
	May TopicCheck
	// Principal is the caller, who may become the group's owner.
	Principal string
	// OnHTTPWorkers, unless it is nil, learns their number. They do not prevent a reset.
	OnHTTPWorkers func(int)
}

// Move is one partition's start offset before and after a reset. From is -1 if the group had no
// start offset.
type Move struct {
	Topic    string
	Index    int32
	From, To batch.Offset
}

func (n *Node) handleReset(
	ctx context.Context, group string, q *[]groups.ShareStart,
) (none, error) {
	return n.handleResetAs(ctx, group, &resetRequest{Starts: *q})
}

type resetRequest struct {
	Principal string              `json:"Principal"`
	Starts    []groups.ShareStart `json:"Starts"`
}

func (n *Node) handleResetAs(ctx context.Context, group string, q *resetRequest) (none, error) {
	return Await(ctx, func(reply func(none, error)) {
		n.o.Groups.ResetSharesAs(q.Principal, group, q.Starts, func(err error) { reply(none{}, err) })
	})
}

// Reset sets the start offsets of a share group that has no members, and discards delivery counts
// and retries in the affected partitions. It creates the group if it does not exist and r names a
// topic.
func (n *Node) Reset(ctx context.Context, group string, r Reset) ([]Move, error) {
	if r.Topic != "" && !r.May(acl.Read, r.Topic) {
		return nil, fmt.Errorf("%w: a reset needs Read on topic %.249q", ErrNotAuthorized, r.Topic)
	}
	known, err := n.Starts(ctx, group)
	isNew := errors.Is(err, share.ErrNotShareGroup) && !errors.Is(err, share.ErrOtherType)
	if err != nil && (r.Topic == "" || !isNew) {
		return nil, err
	}
	if len(known.Members) > 0 {
		return nil, fmt.Errorf("%w: %s has %d members; stop them first", groups.ErrNonEmptyGroup, group,
			len(known.Members))
	}
	if r.OnHTTPWorkers != nil {
		r.OnHTTPWorkers(known.HTTPWorkers)
	}
	image := n.o.Replicas.Image()
	keys, err := r.partitions(image, known.Partitions)
	if err != nil {
		return nil, err
	}
	firsts := n.Offsets(ctx, keys, partition.EarliestTimestamp)
	if r.Offset != nil {
		r.Time = partition.LatestTimestamp
	}
	targets, moves, starts := n.Offsets(ctx, keys, r.Time), []Move{}, []groups.ShareStart{}
	for _, key := range keys {
		m := Move{image.TopicByID(metadata.TopicID(key.Topic)).Name, key.Index, batch.NoOffset, 0}
		first, hasFirst := firsts[key]
		target, hasTarget := targets[key]
		if hasFirst && !hasTarget && r.Time >= 0 && TopicOf(image, key).Config.Remote.IsEnabled {
			return nil, fmt.Errorf("search %s-%d: %w", m.Topic, m.Index, ErrRemote)
		}
		if !hasFirst || !hasTarget {
			return nil, NoLeader(m.Topic, m.Index)
		}
		m.To = target
		if r.Offset != nil {
			m.To = max(first, min(*r.Offset, target))
		}
		if i, ok := slices.BinarySearchFunc(known.Partitions, key,
			func(p share.Progress, key share.Partition) int { return p.Partition.Compare(key) }); ok {
			m.From = known.Partitions[i].State.Start()
		}
		moves, starts = append(moves, m), append(starts, groups.ShareStart{Partition: key, Offset: m.To})
	}
	slices.SortStableFunc(moves, func(a, b Move) int { return cmp.Compare(a.Topic, b.Topic) })
	if r.DryRun {
		return moves, nil
	}
	if err := n.FillLeaderEpochs(ctx, starts); err != nil {
		return nil, err
	}
	if n.o.Replicas.LimitOf(metadata.QuotaCoordinatorMemory, r.Principal) > 0 {
		_, err = resetAsCall.AtCoordinator(ctx, n, group, &resetRequest{r.Principal, starts})
	} else {
		_, err = resetCall.AtCoordinator(ctx, n, group, &starts)
	}
	if err == nil {
		_ = n.FillLeaderEpochs(ctx, slices.Clone(starts)) // A later leader finds the stored offsets.
	}
	return moves, err
}

// partitions returns the partitions that r selects. All of their topics exist in image.
func (r *Reset) partitions(
	image *metadata.Image, known []share.Progress,
) (keys []share.Partition, _ error) {
	if r.Topic == "" {
		for _, p := range known {
			topic := TopicOf(image, p.Partition)
			if topic == nil {
				continue
			}
			if !r.May(acl.Read, topic.Name) { // The caller may not be allowed to learn the name.
				return nil, fmt.Errorf("%w: a reset of the whole group needs Read on all of its topics; "+
					"name a topic to reset only that topic", ErrNotAuthorized)
			}
			keys = append(keys, p.Partition)
		}
		if len(keys) == 0 {
			return nil, fmt.Errorf("%w: the group has no state in any partition; name a topic", ErrRefused)
		}
		return keys, nil
	}
	return PartitionsOf(image, r.Topic, r.Partition)
}

// PartitionsOf returns one partition of a topic, or all of them if index is -1.
func PartitionsOf(image *metadata.Image, name string, index int32) ([]share.Partition, error) {
	switch topic := image.Topic(name); {
	case topic == nil:
		return nil, fmt.Errorf("%w: %s", metadata.ErrUnknownTopic, name)
	case index < 0:
		return KeysOf(topic), nil
	case int(index) < len(topic.Partitions):
		return []share.Partition{KeyOf(topic, index)}, nil
	}
	return nil, fmt.Errorf("%w: %s has no partition %d", partition.ErrUnknownPartition, name, index)
}

// NoLeader returns the error for a partition whose leader has not responded.
func NoLeader(topic string, index int32) error {
	return fmt.Errorf("%w: no leader responds for %s-%d", ErrUnavailable, topic, index)
}

// LeaderError converts the errors of a dispatcher's command, whose texts are about Kafka requests.
func LeaderError(err error) error {
	if errors.Is(err, dispatch.ErrFenced) || errors.Is(err, dispatch.ErrNotStored) ||
		errors.Is(err, dispatch.ErrNotSubscribed) {
		return fmt.Errorf("%w: the group's coordinator has not confirmed the partition's state",
			ErrUnavailable)
	}
	return err
}
