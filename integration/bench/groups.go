package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Parameters of the consumer group workload.
const (
	groupCount      = 10_000 // each with one member
	groupsPerConn   = 5
	heartbeatEvery  = 3 * time.Second // the default of Kafka's clients
	heartbeatWindow = 3 * heartbeatEvery
	committingConns = 500 // each with one commit in flight
	// groupSession is the session timeout. It is long so that members need heartbeats only while those
	// are measured.
	groupSession  = 10 * time.Minute
	replayCommits = 1_000_000   // offset commits before the server is killed
	replayMax     = time.Minute // timeout for loading the offsets after the restart
)

// runGroups measures many small consumer groups: the cost of their heartbeats, their commit rate,
// and the time to reload their offsets after SIGKILL.
func (b *bench) runGroups(ctx context.Context, t *target) error {
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1})
	if err != nil {
		return err
	}
	conns, err := joinGroups(t, topic)
	if err == nil {
		err = b.measureHeartbeats(ctx, t, conns)
	}
	if err == nil {
		err = b.measureCommits(ctx, t, conns[:committingConns])
	}
	for _, c := range conns {
		err = errors.Join(err, c.Close())
	}
	if err != nil {
		return err
	}
	return b.measureReplay(ctx, t, conns[:committingConns])
}

// groupMember is the only member of its group.
type groupMember struct {
	group      string
	id         string
	generation int32
	committed  int64 // the last offset that was acknowledged
}

// groupConn is a connection that several members share. It is not safe for concurrent use.
type groupConn struct {
	*harness.Conn
	topic   string // the topic that all members subscribe to
	members []groupMember
	next    int // round-robin counter of nextMember
}

// nextMember returns the members in round-robin order.
func (c *groupConn) nextMember() *groupMember {
	m := &c.members[c.next%len(c.members)]
	c.next++
	return m
}

// joinGroups opens the connections and joins every member to its group. The caller closes the
// returned connections, even after an error.
func joinGroups(t *target, topic string) ([]*groupConn, error) {
	conns := make([]*groupConn, groupCount/groupsPerConn)
	for i := range conns {
		conn, err := harness.Dial(t.addr)
		if err != nil {
			return conns[:i], err
		}
		conns[i] = &groupConn{Conn: conn, topic: topic}
		for j := range groupsPerConn {
			m := groupMember{group: fmt.Sprintf("group-%d", i*groupsPerConn+j)}
			conns[i].members = append(conns[i].members, m)
		}
	}
	// Create the offsets topic first. An older binary may reject some groups if it creates the topic
	// while thousands of them write, and this client does not retry.
	if err := conns[0].makeOffsetsTopic(); err != nil {
		return conns, err
	}
	return conns, eachConn(conns, (*groupConn).join)
}

// eachConn calls run for all connections concurrently and waits for the calls.
func eachConn(conns []*groupConn, run func(*groupConn) error) error {
	errs := make([]error, len(conns))
	var running sync.WaitGroup
	for i, c := range conns {
		running.Go(func() { errs[i] = run(c) })
	}
	running.Wait()
	for _, err := range errs { // Report only the first of possibly thousands.
		if err != nil {
			return err
		}
	}
	return nil
}

// join joins and syncs all members. It pipelines the JoinGroup requests, because each one waits for
// the initial rebalance delay.
func (c *groupConn) join() error {
	for _, m := range c.members {
		if err := c.Send(c.joinRequest(m)); err != nil {
			return err
		}
	}
	for i := range c.members {
		m := &c.members[i]
		resp, err := c.Receive()
		if err != nil {
			return err
		}
		joined := resp.(*kmsg.JoinGroupResponse)
		if err := kerr.ErrorForCode(joined.ErrorCode); err != nil {
			return fmt.Errorf("join %s: %w", m.group, err)
		}
		m.id, m.generation = joined.MemberID, joined.Generation
	}
	for _, m := range c.members {
		resp, err := c.Do(c.syncRequest(m))
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.(*kmsg.SyncGroupResponse).ErrorCode); err != nil {
			return fmt.Errorf("sync %s: %w", m.group, err)
		}
	}
	return nil
}

func (c *groupConn) joinRequest(m groupMember) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.SetVersion(3) // the last version without the MEMBER_ID_REQUIRED round trip
	req.Group, req.ProtocolType = m.group, "consumer"
	req.SessionTimeoutMillis = int32(groupSession.Milliseconds())
	req.RebalanceTimeoutMillis = req.SessionTimeoutMillis
	metadata := kmsg.NewConsumerMemberMetadata()
	metadata.Topics = []string{c.topic}
	protocol := kmsg.NewJoinGroupRequestProtocol()
	protocol.Name, protocol.Metadata = "range", metadata.AppendTo(nil)
	req.Protocols = append(req.Protocols, protocol)
	return req
}

// syncRequest assigns the topic's partition to the only member.
func (c *groupConn) syncRequest(m groupMember) *kmsg.SyncGroupRequest {
	req := kmsg.NewPtrSyncGroupRequest()
	req.SetVersion(3)
	req.Group, req.MemberID, req.Generation = m.group, m.id, m.generation
	topic := kmsg.NewConsumerMemberAssignmentTopic()
	topic.Topic, topic.Partitions = c.topic, []int32{0}
	assignment := kmsg.NewConsumerMemberAssignment()
	assignment.Topics = append(assignment.Topics, topic)
	share := kmsg.NewSyncGroupRequestGroupAssignment()
	share.MemberID, share.MemberAssignment = m.id, assignment.AppendTo(nil)
	req.GroupAssignment = append(req.GroupAssignment, share)
	return req
}

func (c *groupConn) heartbeat(m *groupMember) error {
	req := kmsg.NewPtrHeartbeatRequest()
	req.SetVersion(4)
	req.Group, req.MemberID, req.Generation = m.group, m.id, m.generation
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.HeartbeatResponse).ErrorCode); err != nil {
		return fmt.Errorf("heartbeat of %s: %w", m.group, err)
	}
	return nil
}

// measureHeartbeats measures the server while all members send heartbeats at the default interval.
func (b *bench) measureHeartbeats(ctx context.Context, t *target, conns []*groupConn) error {
	beating, stop := context.WithCancel(ctx)
	defer stop()
	var beats atomic.Int64
	var failed error
	var running sync.WaitGroup
	running.Go(func() {
		failed = eachConn(conns, func(c *groupConn) error {
			pace := time.NewTicker(heartbeatEvery / groupsPerConn)
			defer pace.Stop()
			for {
				if err := c.heartbeat(c.nextMember()); err != nil {
					return err
				}
				beats.Add(1)
				select {
				case <-pace.C:
				case <-beating.Done():
					return nil
				}
			}
		})
	})
	err := wait(ctx, heartbeatEvery)
	var s sample
	if err == nil {
		s, err = measureNow(ctx, t.usage, heartbeatWindow,
			func() float64 { return float64(beats.Load()) })
	}
	stop()
	running.Wait()
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	b.record(metricHeartbeatCPU, s.used.cpu.Seconds()/s.elapsed.Seconds(), unitPercent)
	return b.recordMemory(t, "")
}

// makeOffsetsTopic triggers the creation of the offsets topic by committing for an empty group.
func (c *groupConn) makeOffsetsTopic() error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.SetVersion(7)
	req.Group, req.Generation = "first", -1
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: c.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}},
	}}
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
}
