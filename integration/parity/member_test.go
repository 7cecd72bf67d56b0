package parity

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

type groupProtocol int

const (
	classicProtocol groupProtocol = iota
	consumerProtocol
	shareProtocol
)

const (
	// memberTimeoutMs outlasts every trial.
	memberTimeoutMs = 600_000
	// pollInterval is how often a member without a response checks whether it waits in the group.
	pollInterval = 5 * time.Millisecond
)

// client is a kind of group member. It subscribes to the topic a.
type client struct {
	name               string
	protocol           groupProtocol
	assignor, instance string
	wasRemoved         bool // it has a member ID or an epoch that the group does not know

	// These are for the classic protocol. The subscription and the assignment have the user data.
	protocolType, userData string
	isMalformed            bool
}

// member is a client in the current trial's group. Its methods return error codes.
type member struct {
	client
	t     *testing.T
	b     *broker
	conn  *harness.Conn // for JoinGroup, which may block it
	id    string
	epoch int32
}

func (b *broker) newMember(t *testing.T, c client, number int) *member {
	m := &member{client: c, t: t, b: b}
	if c.protocol != classicProtocol || c.wasRemoved {
		m.id = fmt.Sprint("m", number)
	}
	if c.wasRemoved {
		m.epoch = 7
	}
	return m
}

func (m *member) close() {
	if m.conn != nil {
		check(m.t, m.conn.Close())
	}
}

func (m *member) join() (code int16) {
	if m.protocol != classicProtocol {
		return m.heartbeat()
	}
	m.conn = m.b.dial(m.t, admin)
	check(m.t, harness.Eventually(testenv.Patience, func() error {
		code = m.joinClassic()
		if code == kerr.MemberIDRequired.Code {
			code = m.joinClassic()
		}
		if code == kerr.CoordinatorNotAvailable.Code {
			return errors.New("the coordinator stays unavailable")
		}
		return nil
	}))
	return code
}

// joinClassic also succeeds if the member is in the group, and waits for the others to rejoin.
func (m *member) joinClassic() int16 {
	req := &kmsg.JoinGroupRequest{
		Version: 9, Group: m.b.newName(), MemberID: m.id, InstanceID: orNull(m.instance), ProtocolType: m.protocolType,
		SessionTimeoutMillis: memberTimeoutMs, RebalanceTimeoutMillis: memberTimeoutMs,
	}
	subscription := (&kmsg.ConsumerMemberMetadata{Topics: []string{"a"}, UserData: []byte(m.userData)}).AppendTo(nil)
	if m.isMalformed {
		subscription = subscription[:5]
	}
	if m.assignor != "" {
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: m.assignor, Metadata: subscription}}
	}
	var resp kmsg.Response
	others, done := len(m.describe().Members), make(chan error, 1)
	// The goroutine ends with the response, the connection's timeout, or close.
	go func() {
		var err error
		resp, err = m.conn.Do(req)
		done <- err
	}()
	for {
		select {
		case err := <-done:
			check(m.t, err)
			joined := resp.(*kmsg.JoinGroupResponse)
			m.id, m.epoch = joined.MemberID, joined.Generation
			return joined.ErrorCode
		case <-time.After(pollInterval):
		}
		if g := m.describe(); others > 0 && len(g.Members) > others && g.State == "PreparingRebalance" {
			return 0
		}
	}
}

func (m *member) describe() kmsg.DescribeGroupsResponseGroup {
	return ask[*kmsg.DescribeGroupsResponse](m.t, m.b, "DescribeGroups 5 {Groups: [$new]}").Groups[0]
}

// assign makes a classic leader give itself the partition.
func (m *member) assign() {
	a := kmsg.ConsumerMemberAssignment{
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "a", Partitions: []int32{0}}}, UserData: []byte(m.userData),
	}
	m.b.await(m.t, admin, &kmsg.SyncGroupRequest{
		Version: 3, Group: m.b.newName(), MemberID: m.id, InstanceID: orNull(m.instance), Generation: m.epoch,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.id, MemberAssignment: a.AppendTo(nil)}},
	}, "")
}

func (m *member) heartbeat() int16 {
	switch m.protocol {
	case consumerProtocol:
		resp := do[*kmsg.ConsumerGroupHeartbeatResponse](m.t, m.b, &kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: m.b.newName(), MemberID: m.id, MemberEpoch: m.epoch, InstanceID: orNull(m.instance),
			RebalanceTimeoutMillis: memberTimeoutMs, ServerAssignor: orNull(m.assignor),
			SubscribedTopicNames: []string{"a"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		})
		m.epoch = resp.MemberEpoch
		return resp.ErrorCode
	case shareProtocol:
		resp := do[*kmsg.ShareGroupHeartbeatResponse](m.t, m.b, &kmsg.ShareGroupHeartbeatRequest{
			Version: 1, GroupID: m.b.newName(), MemberID: m.id, MemberEpoch: m.epoch, SubscribedTopicNames: []string{"a"},
		})
		m.epoch = resp.MemberEpoch
		return resp.ErrorCode
	default:
		return do[*kmsg.HeartbeatResponse](m.t, m.b, &kmsg.HeartbeatRequest{
			Version: 4, Group: m.b.newName(), MemberID: m.id, InstanceID: orNull(m.instance), Generation: m.epoch,
		}).ErrorCode
	}
}

func (m *member) leave() int16 {
	switch {
	case m.protocol == classicProtocol:
		return ask[*kmsg.LeaveGroupResponse](m.t, m.b, "LeaveGroup 2 {Group: $new, MemberID: %q}", m.id).ErrorCode
	case m.instance != "":
		m.epoch = -2
	default:
		m.epoch = -1
	}
	return m.heartbeat()
}

func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
