package worker

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// requestTimeout limits a request that does not wait for a durable write.
	requestTimeout = 5 * time.Second
	// durableTimeout limits fetches and acknowledgements. It is longer because their responses wait
	// for a durable write, and a timeout loses the result.
	durableTimeout = 30 * time.Second
	// idleRound is the total fetch wait of an idle worker, divided among its brokers. The worker never
	// cancels a fetch, because that could cost a record a delivery attempt. idleRound therefore also
	// bounds how long an idle worker takes to react to a signal.
	idleRound = 300 * time.Millisecond
	// retryBackoff is the time between retries after an error.
	retryBackoff = 200 * time.Millisecond
	// leaveTriesMin is the number of attempts to leave the group when no coordinator responds.
	leaveTriesMin = 3
	// fetchBytes is the MaxBytes of a fetch. The server still returns a batch that is larger.
	fetchBytes = 1 << 20
	// lastEpoch ends a membership or a session; acquireExactly makes max_records a strict limit.
	lastEpoch, acquireExactly = -1, 1
	// ackGap acknowledges an offset that has no record.
	ackGap kgo.AckStatus = 0
)

// member is the client side of the share group protocol. It holds the worker's group membership,
// and a share session with each leader of an assigned partition.
type member struct {
	client           *kgo.Client
	clock            clock.Clock
	group, topic, id string

	coordinator   *kgo.Broker // nil before the first heartbeat, and after one that has failed
	epoch         int32
	nextHeartbeat time.Duration // when the next heartbeat is due, on the Clock.Elapsed scale
	assigned      []kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition

	topicID  [16]byte
	isRouted bool // whether sessions reflects the latest assignment and leaders
	sessions []*session
	turn     int // index of the session that fetched last
	empty    int // number of consecutive empty fetches

	// refreshMetadata sets these fields.
	brokers      []int32
	leaderEpochs map[int32]int32 // by partition
}

// session is a share session with one broker.
type session struct {
	node       int32
	epoch      int32 // epoch of the next request; 0 opens the session
	partitions []int32
}

// job is an acquired record.
type job struct {
	*kgo.Record
	from     *session
	delivery int16
	lease    lease
}

func newMember(o *Options) *member {
	return &member{client: o.Client, clock: o.Clock, group: o.Group, topic: o.Topic, id: rand.Text()}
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

// maybeHeartbeat sends a heartbeat if one is due. The first heartbeat joins the group.
func (m *member) maybeHeartbeat(ctx context.Context) error {
	if m.clock.Elapsed() < m.nextHeartbeat {
		return nil
	}
	a, err := m.heartbeat(ctx, m.epoch)
	if hasCode(err, kerr.UnknownMemberID, kerr.FencedMemberEpoch) {
		m.epoch = 0
		a, err = m.heartbeat(ctx, m.epoch)
	}
	if err != nil {
		m.nextHeartbeat = m.clock.Elapsed() + retryBackoff
		return err
	}
	m.epoch = a.MemberEpoch
	m.nextHeartbeat = m.clock.Elapsed() + time.Duration(a.HeartbeatIntervalMillis)*time.Millisecond
	if a.Assignment != nil {
		m.assigned, m.isRouted = a.Assignment.TopicPartitions, false
	}
	return nil
}

func (m *member) heartbeat(
	ctx context.Context, epoch int32,
) (*kmsg.ShareGroupHeartbeatResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r := kmsg.NewPtrShareGroupHeartbeatRequest()
	r.GroupID, r.MemberID, r.MemberEpoch = m.group, m.id, epoch
	if epoch == 0 {
		r.SubscribedTopicNames = []string{m.topic}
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

// refreshMetadata fetches the topic's metadata, and records the brokers and the leader epochs.
func (m *member) refreshMetadata(ctx context.Context) (*kmsg.MetadataResponseTopic, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := m.metadata(ctx, m.client)
	if err != nil {
		return nil, err
	}
	m.brokers, m.leaderEpochs = nil, map[int32]int32{}
	for _, b := range a.Brokers {
		m.brokers = append(m.brokers, b.NodeID)
	}
	for _, p := range a.Topics[0].Partitions {
		m.leaderEpochs[p.Partition] = p.LeaderEpoch
	}
	return &a.Topics[0], nil
}

// metadata returns a response with exactly one topic, or an error.
func (m *member) metadata(ctx context.Context, at kmsg.Requestor) (*kmsg.MetadataResponse, error) {
	r := kmsg.NewPtrMetadataRequest()
	r.Topics = []kmsg.MetadataRequestTopic{{Topic: &m.topic}}
	a, err := r.RequestWith(ctx, at)
	if err != nil {
		return nil, err
	}
	if len(a.Topics) != 1 {
		return nil, kerr.UnknownTopicOrPartition
	}
	return a, errorForCode(a.Topics[0].ErrorCode, nil)
}

// route places each assigned partition in the session with its leader. It may close sessions, so
// the member must not hold an acquired record.
func (m *member) route(ctx context.Context) error {
	topic, err := m.refreshMetadata(ctx)
	if err != nil {
		return err
	}
	// The responding broker may not yet know all partitions that the coordinator has assigned.
	byLeader, leaderless := map[int32][]int32{}, 0
	for _, t := range m.assigned {
		leaderless += len(t.Partitions)
		for _, p := range topic.Partitions {
			if t.TopicID == topic.TopicID && slices.Contains(t.Partitions, p.Partition) && p.Leader >= 0 {
				byLeader[p.Leader] = append(byLeader[p.Leader], p.Partition)
				leaderless--
			}
		}
	}
	m.sessions = slices.DeleteFunc(m.sessions, func(s *session) bool {
		if m.topicID == topic.TopicID && slices.Equal(s.partitions, byLeader[s.node]) {
			delete(byLeader, s.node)
			return false
		}
		m.close(ctx, s)
		return true
	})
	for _, node := range slices.Sorted(maps.Keys(byLeader)) {
		m.sessions = append(m.sessions, &session{node: node, partitions: byLeader[node]})
	}
	m.topicID, m.isRouted = topic.TopicID, leaderless == 0
	return nil
}

// errUnassigned means that there is currently no broker to fetch from.
var errUnassigned = errors.New("no partition with a leader is assigned")

// acquire fetches one record from the next broker in round-robin order. It returns nil if that
// broker has none. The fetch waits for records only after all brokers have returned empty
// responses.
func (m *member) acquire(ctx context.Context) (*job, error) {
	if !m.isRouted {
		if err := m.route(ctx); err != nil {
			return nil, err
		}
	}
	if len(m.sessions) == 0 {
		return nil, errUnassigned
	}
	m.turn = (m.turn + 1) % len(m.sessions)
	wait := time.Duration(0)
	if m.empty >= len(m.sessions) {
		wait = max(idleRound/time.Duration(len(m.sessions)), time.Millisecond)
	}
	j, err := m.fetch(ctx, m.sessions[m.turn], wait)
	if m.empty++; j != nil {
		m.empty = 0
	}
	if err != nil {
		m.isRouted = false
	}
	return j, err
}

// fetch sends one ShareFetch request. It may return a job together with the error of another
// partition.
func (m *member) fetch(ctx context.Context, s *session, wait time.Duration) (j *job, err error) {
	r := kmsg.NewPtrShareFetchRequest()
	r.GroupID, r.MemberID, r.ShareSessionEpoch = &m.group, &m.id, s.epoch
	r.MaxWaitMillis, r.MinBytes, r.MaxBytes = int32(wait.Milliseconds()), 1, fetchBytes
	r.MaxRecords, r.BatchSize, r.ShareAcquireMode = 1, 1, acquireExactly
	if s.epoch == 0 {
		r.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: m.topicID}}
		for _, index := range s.partitions {
			p := kmsg.NewShareFetchRequestTopicPartition()
			p.Partition = index
			r.Topics[0].Partitions = append(r.Topics[0].Partitions, p)
		}
	}
	bounded, cancel := context.WithTimeout(ctx, durableTimeout)
	defer cancel()
	sentAt := m.clock.Elapsed()
	a, err := r.RequestWith(bounded, m.client.Broker(int(s.node)))
	if err == nil {
		err = errorForCode(a.ErrorCode, a.ErrorMessage)
	}
	if s.advanceEpoch(err); err != nil {
		return nil, err
	}
	lock := time.Duration(a.AcquisitionLockTimeoutMillis) * time.Millisecond
	for _, t := range a.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			err = cmp.Or(err, errorForCode(p.ErrorCode, p.ErrorMessage))
			for _, acquired := range p.AcquiredRecords {
				for offset := acquired.FirstOffset; offset <= acquired.LastOffset; offset++ {
					record, readErr := m.recordAt(p, offset)
					one := &job{record, s, acquired.DeliveryCount, lease{sentAt, lock}}
					switch {
					case errors.Is(readErr, errGap):
						err = cmp.Or(err, m.acknowledge(ctx, one, ackGap))
					case readErr != nil || j != nil: // A server that ignores the strict limit returns more.
						err = cmp.Or(err, readErr, m.acknowledge(ctx, one, kgo.AckRelease))
					default:
						j = one
					}
				}
			}
		}
	}
	return j, err
}

// advanceEpoch updates the session epoch after a request. An error resets the session, because it
// is unknown whether the server advanced its epoch.
func (s *session) advanceEpoch(err error) {
	if s.epoch = max(s.epoch+1, 1); err != nil {
		s.epoch = 0
	}
}

var errGap = errors.New("the offset has no record")

// recordAt finds the record at offset in a fetch response. On error, the returned record has only
// its topic, partition and offset set.
func (m *member) recordAt(
	p *kmsg.ShareFetchResponseTopicPartition, offset int64,
) (*kgo.Record, error) {
	read, _ := kgo.ProcessFetchPartition(
		kgo.ProcessFetchPartitionOpts{Topic: m.topic, Partition: p.Partition, Offset: offset},
		&kmsg.FetchResponseTopicPartition{Partition: p.Partition, RecordBatches: p.Records},
		kgo.DefaultDecompressor(), nil)
	if len(read.Records) > 0 && read.Records[0].Offset == offset {
		return read.Records[0], nil
	}
	stub := &kgo.Record{Topic: m.topic, Partition: p.Partition, Offset: offset}
	if read.Err != nil {
		return stub, fmt.Errorf("%s-%d offset %d cannot be read: %w", m.topic, p.Partition, offset,
			read.Err)
	}
	return stub, errGap
}

// acknowledge sends an acknowledgement for j, and returns once the server has made it durable. A
// successful renewal extends j.lease.
func (m *member) acknowledge(ctx context.Context, j *job, status kgo.AckStatus) error {
	if j.from.epoch == 0 {
		return kerr.ShareSessionNotFound
	}
	ctx, cancel := context.WithTimeout(ctx, max(durableTimeout, j.lease.length))
	defer cancel()
	r := kmsg.NewPtrShareAcknowledgeRequest()
	r.GroupID, r.MemberID, r.ShareSessionEpoch = &m.group, &m.id, j.from.epoch
	r.IsRenewAck = status == kgo.AckRenew
	r.Topics = []kmsg.ShareAcknowledgeRequestTopic{{
		TopicID: m.topicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
			Partition: j.Partition,
			AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				{FirstOffset: j.Offset, LastOffset: j.Offset, AcknowledgeTypes: []int8{int8(status)}},
			},
		}},
	}}
	sentAt := m.clock.Elapsed()
	a, err := r.RequestWith(ctx, m.client.Broker(int(j.from.node)))
	if err == nil {
		err = errorForCode(a.ErrorCode, a.ErrorMessage)
	}
	if j.from.advanceEpoch(err); err != nil {
		return err
	}
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, errorForCode(p.ErrorCode, p.ErrorMessage))
		}
	}
	if err == nil && status == kgo.AckRenew {
		length := time.Duration(a.AcquisitionLockTimeoutMillis) * time.Millisecond
		j.lease = lease{sentAt, cmp.Or(length, j.lease.length)}
	}
	return err
}

// close closes a session that has no acquired records. The request carries no acknowledgement,
// because the server does not count a release in a closing request as a failure of the job.
func (m *member) close(ctx context.Context, s *session) {
	if s.epoch == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r := kmsg.NewPtrShareAcknowledgeRequest()
	r.GroupID, r.MemberID, r.ShareSessionEpoch = &m.group, &m.id, lastEpoch
	// If the request fails, the session ends when its connection closes.
	_, _ = r.RequestWith(ctx, m.client.Broker(int(s.node)))
}

// leave ends the sessions and the membership.
func (m *member) leave(ctx context.Context) error {
	for _, s := range m.sessions {
		m.close(ctx, s)
	}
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
		if !m.pause(retryBackoff, ctx.Done()) {
			return err
		}
	}
}
