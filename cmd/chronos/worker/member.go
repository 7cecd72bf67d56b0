package worker

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/kafkaproto/workertag"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// requestTimeout limits a request that does not wait for a durable write.
	requestTimeout = 5 * time.Second
	// durableTimeout limits fetches and acknowledgements. It is longer because their responses wait
	// for a durable write, and a timeout loses the result.
	durableTimeout = 30 * time.Second
	// retryBackoff is the time between retries after an error.
	retryBackoff = 200 * time.Millisecond
	// leaveTriesMin is the number of attempts to leave the group when no coordinator responds.
	leaveTriesMin = 3
	// lastEpoch ends a membership or a session.
	lastEpoch = -1
)

// ClientOption keeps the client from closing the connection to a slow broker while the lock is
// still valid. The worker bounds each request itself.
func ClientOption() kgo.Opt { return kgo.RequestTimeoutOverhead(time.Minute) }

// cluster is the worker's way to the brokers. member implements it, and tests simulate it.
type cluster interface {
	// exchange sends a request, and returns once the broker has made its effects durable.
	exchange(ctx context.Context, r *request) response
	// metadata asks a broker, or anyBroker, about the worker's topics.
	metadata(ctx context.Context, node int32) (*kmsg.MetadataResponse, error)
	// stayJoined sends a heartbeat. It joins the group if the worker is not a member.
	stayJoined(ctx context.Context, isBraking bool) (*kmsg.ShareGroupHeartbeatResponse, error)
	// leave ends the membership.
	leave(ctx context.Context) error
}

// anyBroker lets the client choose a broker, and try others if that fails.
const anyBroker = -1

// member sends the worker's requests, and holds its group membership.
type member struct {
	client    *kgo.Client
	clock     clock.Clock
	group, id string
	topics    []string
	lease     ledger.Owner

	// The goroutine that sends the heartbeats owns these fields until it ends.
	coordinator *kgo.Broker // nil before the first heartbeat, and after one that has failed
	epoch       int32
	isBraking   bool
}

func newMember(o *Options) *member {
	var random [4]byte
	_, _ = rand.Read(random[:]) // It never fails.
	return &member{
		client: o.Client, clock: o.Clock, group: o.Group, topics: o.Topics, id: rand.Text(),
		lease: ledger.NewLease(binary.BigEndian.Uint32(random[:])),
	}
}

// errorForCode converts a Kafka error code to an error. If the server sent a message, the result is
// a copy of the kerr error with that message as its description.
func errorForCode(code int16, message *string) error {
	kafkaErr := kerr.TypedErrorForCode(code)
	switch {
	case kafkaErr == nil:
		return nil
	case message == nil || *message == "":
		return kafkaErr
	}
	own := *kafkaErr
	own.Description = *message
	return &own
}

// hasCode reports whether err has the code of one of the given errors. errors.Is would not match
// the copies that errorForCode returns.
func hasCode(err error, of ...*kerr.Error) bool {
	var kafkaErr *kerr.Error
	return errors.As(err, &kafkaErr) &&
		slices.ContainsFunc(of, func(e *kerr.Error) bool { return e.Code == kafkaErr.Code })
}

// sendHeartbeats joins the group, and keeps the membership until the main loop has ended.
func (w *worker) sendHeartbeats(ctx context.Context) {
	for interval := time.Duration(0); task.Sleep(w.Clock, interval, w.done); {
		a, err := w.cluster.stayJoined(ctx, w.isBraking.Load())
		if interval = retryBackoff; err == nil {
			interval = time.Duration(a.HeartbeatIntervalMillis) * time.Millisecond
		}
		w.post(func() { w.handleHeartbeat(a, err) })
	}
}

func (w *worker) handleHeartbeat(a *kmsg.ShareGroupHeartbeatResponse, err error) {
	if kafkaErr, ok := errors.AsType[*kerr.Error](err); ok && !kafkaErr.Retriable {
		w.stop(err)
		return
	}
	w.noteTrouble(fromHeartbeats, err)
	if err != nil || a.Assignment == nil {
		return
	}
	w.assigned, w.isRouted, w.refreshAt = nil, false, w.now
	for _, t := range a.Assignment.TopicPartitions {
		for _, index := range t.Partitions {
			w.assigned = append(w.assigned, partition{t.TopicID, index})
		}
	}
}

func (m *member) stayJoined(
	ctx context.Context, isBraking bool,
) (*kmsg.ShareGroupHeartbeatResponse, error) {
	m.isBraking = isBraking
	a, err := m.heartbeat(ctx, m.epoch)
	if hasCode(err, kerr.UnknownMemberID, kerr.FencedMemberEpoch) {
		m.epoch = 0
		a, err = m.heartbeat(ctx, m.epoch)
	}
	if err == nil {
		m.epoch = a.MemberEpoch
	}
	return a, err
}

func (m *member) heartbeat(
	ctx context.Context, epoch int32,
) (*kmsg.ShareGroupHeartbeatResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r := kmsg.NewPtrShareGroupHeartbeatRequest()
	r.GroupID, r.MemberID, r.MemberEpoch = m.group, m.id, epoch
	if epoch == 0 {
		r.SubscribedTopicNames = m.topics
	}
	if m.isBraking {
		workertag.SetBraking(&r.UnknownTags)
	}
	if err := m.findCoordinator(ctx); err != nil {
		return nil, err
	}
	a, err := r.RequestWith(ctx, m.coordinator)
	if err == nil {
		err = errorForCode(a.ErrorCode, a.ErrorMessage)
	}
	if err != nil {
		m.coordinator = nil
	}
	return a, err
}

// findCoordinator looks up the group coordinator unless it is already known. The member tracks the
// coordinator itself, because kgo would keep sending heartbeats to the previous coordinator for as
// long as that broker is up.
func (m *member) findCoordinator(ctx context.Context) error {
	if m.coordinator != nil {
		return nil
	}
	found := kadm.NewClient(m.client).FindGroupCoordinators(ctx, m.group)[m.group]
	if found.Err == nil {
		m.coordinator = m.client.Broker(int(found.NodeID))
	}
	return found.Err
}

func (m *member) metadata(ctx context.Context, node int32) (*kmsg.MetadataResponse, error) {
	r := kmsg.NewPtrMetadataRequest()
	for _, topic := range m.topics {
		r.Topics = append(r.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	if node == anyBroker {
		return r.RequestWith(ctx, m.client)
	}
	return r.RequestWith(ctx, m.client.Broker(int(node)))
}

func (m *member) leave(ctx context.Context) error {
	if m.epoch == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for tries := 1; ; tries++ {
		_, err := m.heartbeat(ctx, lastEpoch)
		if err == nil || hasCode(err, kerr.UnknownMemberID) {
			return nil
		}
		isMoving := hasCode(err, kerr.NotCoordinator, kerr.CoordinatorLoadInProgress,
			kerr.CoordinatorNotAvailable)
		if !isMoving && tries >= leaveTriesMin {
			return err
		}
		if !task.Sleep(m.clock, retryBackoff, ctx.Done()) {
			return err
		}
	}
}
