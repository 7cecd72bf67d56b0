package apitest

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

// Groups is a fake group coordinator that records requests and returns canned responses.
type Groups struct {
	mu struct {
		sync.Mutex
		err        error
		joins      []groups.JoinRequest
		held       []func()
		syncs      []groups.SyncRequest
		commits    []groups.CommitRequest
		txnCommit  []groups.TxnCommitRequest
		fetches    []groups.FetchRequest
		forgotten  []string
		heartbeats []consumer.HeartbeatRequest
	}
	// Topic is the topic assigned to the members of group "g".
	Topic assignor.TopicID
	// Hold delays the responses to joins, syncs, commits and consumer heartbeats until Release is
	// called.
	Hold bool
	// Padding is appended to the metadata of each fetched offset.
	Padding string
}

// Fail makes subsequent requests fail with err. nil clears the failure.
func (g *Groups) Fail(err error) {
	g.mu.Lock()
	g.mu.err = err
	g.mu.Unlock()
}

func (g *Groups) failure() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.err
}

// Joins returns the requests passed to Join.
func (g *Groups) Joins() []groups.JoinRequest {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.joins
}

// Syncs returns the requests passed to Sync.
func (g *Groups) Syncs() []groups.SyncRequest {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.syncs
}

// Commits returns the requests passed to Commit.
func (g *Groups) Commits() []groups.CommitRequest {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.commits
}

// TxnCommits returns the requests passed to CommitInTransaction.
func (g *Groups) TxnCommits() []groups.TxnCommitRequest {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.txnCommit
}

// Fetches returns the requests passed to Fetch.
func (g *Groups) Fetches() []groups.FetchRequest {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.fetches
}

// Forgotten returns the topic names passed to ForgetTopic.
func (g *Groups) Forgotten() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.forgotten
}

// Join implements api.Groups.
func (g *Groups) Join(r groups.JoinRequest, reply func(groups.JoinResponse)) {
	r.Protocols = slices.Clone(r.Protocols)
	for i := range r.Protocols { // The caller reuses the request's buffer.
		r.Protocols[i].Metadata = bytes.Clone(r.Protocols[i].Metadata)
	}
	g.mu.Lock()
	g.mu.joins = append(g.mu.joins, r)
	g.mu.Unlock()
	g.respond(func() { reply(g.joinResponse(r)) })
}

// respond calls reply immediately, or queues it if Hold is set.
func (g *Groups) respond(reply func()) {
	if !g.Hold {
		reply()
		return
	}
	g.mu.Lock()
	g.mu.held = append(g.mu.held, reply)
	g.mu.Unlock()
}

func (g *Groups) joinResponse(r groups.JoinRequest) groups.JoinResponse {
	a := groups.JoinResponse{Err: g.failure(), MemberID: "member-1", Leader: "member-1", Generation: 5}
	a.ProtocolType, a.Protocol = r.ProtocolType, "range"
	if a.Err == nil && len(r.Protocols) > 0 {
		a.Members = []groups.JoinMember{{
			MemberID: "member-1", InstanceID: r.InstanceID, Metadata: r.Protocols[0].Metadata,
		}}
	}
	return a
}

// Release sends all held responses and returns their number.
func (g *Groups) Release() int {
	g.mu.Lock()
	held := g.mu.held
	g.mu.held = nil
	g.mu.Unlock()
	for _, reply := range held {
		reply()
	}
	return len(held)
}

// Sync implements api.Groups.
func (g *Groups) Sync(r groups.SyncRequest, reply func(groups.SyncResponse)) {
	r.Assignments = slices.Clone(r.Assignments)
	for i := range r.Assignments {
		r.Assignments[i].Assignment = bytes.Clone(r.Assignments[i].Assignment)
	}
	g.mu.Lock()
	g.mu.syncs = append(g.mu.syncs, r)
	g.mu.Unlock()
	a := groups.SyncResponse{Err: g.failure(), ProtocolType: "consumer", Protocol: "range"}
	if a.Err == nil {
		for _, assignment := range r.Assignments {
			if assignment.MemberID == r.MemberID {
				a.Assignment = assignment.Assignment
			}
		}
	}
	// The goroutine exits immediately, because reply does not block.
	g.respond(func() { go reply(a) })
}

// Heartbeat implements api.Groups.
func (g *Groups) Heartbeat(groups.HeartbeatRequest) error { return g.failure() }

// Leave implements api.Groups: a member called "stranger" is not known.
func (g *Groups) Leave(r groups.LeaveRequest, reply func(groups.LeaveResponse)) {
	a := groups.LeaveResponse{Err: g.failure()}
	for _, m := range r.Members {
		var err error
		if m.MemberID == "stranger" {
			err = groups.ErrUnknownMember
		}
		a.Members = append(a.Members, groups.LeaveResult{
			MemberID: m.MemberID, InstanceID: m.InstanceID, Err: err,
		})
	}
	g.respond(func() { reply(a) })
}

// Commit implements api.Groups.
func (g *Groups) Commit(r groups.CommitRequest, reply func(groups.CommitResponse)) {
	g.mu.Lock()
	g.mu.commits = append(g.mu.commits, r)
	g.mu.Unlock()
	a := g.commitResponse(r.Topics)
	g.respond(func() { reply(a) })
}

// CommitInTransaction implements api.Groups.
func (g *Groups) CommitInTransaction(
	r groups.TxnCommitRequest, reply func(groups.CommitResponse),
) {
	g.mu.Lock()
	g.mu.txnCommit = append(g.mu.txnCommit, r)
	g.mu.Unlock()
	a := g.commitResponse(r.Topics)
	g.respond(func() { reply(a) })
}

func (g *Groups) commitResponse(topics []groups.CommitTopic) groups.CommitResponse {
	a := groups.CommitResponse{Err: g.failure()}
	for _, t := range topics {
		to := groups.CommitTopicResult{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			to.Partitions = append(to.Partitions, groups.CommitPartitionResult{
				Partition: p.Partition, Err: a.Err,
			})
		}
		a.Topics = append(a.Topics, to)
	}
	return a
}

// Fetch implements api.Groups. Partition n of every topic has offset 100+n, and partition 1 has an
// open transaction. A request for all topics returns "gone" and "t".
func (g *Groups) Fetch(r groups.FetchRequest) groups.FetchResponse {
	g.mu.Lock()
	g.mu.fetches = append(g.mu.fetches, r)
	g.mu.Unlock()
	if err := g.failure(); err != nil {
		return groups.FetchResponse{Err: err}
	}
	requested := r.Topics
	if requested == nil {
		requested = []groups.FetchTopic{
			{Topic: "gone", Partitions: []int32{0}}, {Topic: "t", Partitions: []int32{0}},
		}
	}
	var a groups.FetchResponse
	for _, t := range requested {
		to := groups.FetchTopicResult{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			one := groups.FetchedOffset{
				Partition: p, Offset: 100 + int64(p), LeaderEpoch: 3, Metadata: "m" + g.Padding,
			}
			if p == 1 && r.RequireStable {
				one = groups.FetchedOffset{
					Partition: p, Offset: -1, LeaderEpoch: -1, Err: groups.ErrUnstableOffset,
				}
			}
			to.Partitions = append(to.Partitions, one)
		}
		a.Topics = append(a.Topics, to)
	}
	return a
}

// List implements api.Groups.
func (g *Groups) List(groups.ListFilter) ([]groups.Listing, error) {
	return []groups.Listing{
		{GroupID: "g", ProtocolType: "consumer", State: "Stable", Type: "classic"},
	}, g.failure()
}

// Describe implements api.Groups. The known groups are "g" and any ID with the prefix "large". Each
// has one member, whose subscription is 1 MiB in a large group.
func (g *Groups) Describe(groupID string) (groups.Description, error) {
	metadata, instance := []byte("meta"), "i"
	switch {
	case groupID == "g":
	case strings.HasPrefix(groupID, "large"):
		metadata = make([]byte, 1<<20)
	default:
		return groups.Description{}, groups.ErrGroupNotFound
	}
	return groups.Description{
		GroupID: groupID, State: "Stable", ProtocolType: "consumer", Protocol: "range",
		Members: []groups.MemberDescription{{
			MemberID: "member-1", InstanceID: &instance, ClientID: "client", ClientHost: "/10.0.0.9",
			Metadata: metadata, Assignment: []byte("assigned"),
		}},
	}, g.failure()
}

// DeleteGroup implements api.Groups: only "g" can be deleted.
func (g *Groups) DeleteGroup(groupID string, reply func(error)) {
	err := g.failure()
	if groupID != "g" {
		err = groups.ErrGroupNotFound
	}
	// The goroutine exits immediately, because reply does not block.
	go reply(err)
}

// DeleteOffsets implements api.Groups. Partition 1 of every topic fails with ErrGroupSubscribed.
func (g *Groups) DeleteOffsets(
	r groups.DeleteOffsetsRequest, reply func(groups.CommitResponse),
) {
	a := groups.CommitResponse{Err: g.failure()}
	for _, t := range r.Topics {
		to := groups.CommitTopicResult{Topic: t.Topic}
		for _, p := range t.Partitions {
			result := groups.CommitPartitionResult{Partition: p, Err: a.Err}
			if p == 1 {
				result.Err = groups.ErrGroupSubscribed
			}
			to.Partitions = append(to.Partitions, result)
		}
		a.Topics = append(a.Topics, to)
	}
	// The goroutine exits immediately, because reply does not block.
	go reply(a)
}

// ConsumerHeartbeat implements api.Groups. Every member is assigned partition 0 of the topic with
// ID 1, and each heartbeat increments its epoch.
func (g *Groups) ConsumerHeartbeat(
	_ string, r consumer.HeartbeatRequest, reply func(consumer.HeartbeatResponse),
) {
	g.mu.Lock()
	g.mu.heartbeats = append(g.mu.heartbeats, r)
	g.mu.Unlock()
	a := consumer.HeartbeatResponse{
		Err: g.failure(), MemberID: r.MemberID, MemberEpoch: r.MemberEpoch + 1,
		HeartbeatInterval: 5 * time.Second, HasAssignment: r.Owned != nil,
	}
	if a.HasAssignment {
		a.Assignment = assignor.Assignment{{Topic: assignor.TopicID{1}, Partitions: []int32{0}}}
	}
	g.respond(func() { reply(a) })
}

// ConsumerHeartbeats returns the requests passed to ConsumerHeartbeat.
func (g *Groups) ConsumerHeartbeats() []consumer.HeartbeatRequest {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.heartbeats
}

// Consumers returns the description that DescribeConsumers reports for group "g".
func Consumers(topic assignor.TopicID) consumer.Description {
	return consumer.Description{
		State: consumer.StateReconciling, Epoch: 7, AssignmentEpoch: 6, Assignor: "uniform",
		Members: []consumer.MemberDescription{{
			MemberID: "m", InstanceID: "i", MemberEpoch: 5, ClientID: "c", ClientHost: "/h",
			TopicNames: []string{"t"},
			Assignment: assignor.Assignment{
				{Topic: topic, Partitions: []int32{0, 1}},
				{Topic: assignor.TopicID{255}, Partitions: []int32{3}}, // a deleted topic
			},
			TargetAssignment: assignor.Assignment{{Topic: topic, Partitions: []int32{0}}},
		}},
	}
}

// DescribeConsumers implements api.Groups.
func (g *Groups) DescribeConsumers(groupID string) (consumer.Description, error) {
	if groupID != "g" {
		return consumer.Description{}, groups.ErrGroupNotFound
	}
	return Consumers(g.Topic), g.failure()
}

// ForgetTopic implements api.Groups.
func (g *Groups) ForgetTopic(name string, _ groups.TopicID) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.forgotten = append(g.mu.forgotten, name)
	return nil
}

// CheckShareRoom implements api.Groups.
func (g *Groups) CheckShareRoom(string, string, int32) error { return g.failure() }
