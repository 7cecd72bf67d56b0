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
	// askMax bounds a request.
	askMax = 5 * time.Second
	// durableMax bounds a request whose answer waits for disks, and that would be lost with it.
	durableMax = 30 * time.Second
	// idleRound is how long a worker without work waits at all its brokers together. A fetch is never
	// given up, which could cost a record a delivery: so this is also how late a signal is heeded.
	idleRound = 300 * time.Millisecond
	// troublePause is the time between two tries of what has failed.
	troublePause = 200 * time.Millisecond
	// leaveTriesMin is how often a leave is tried even if no coordinator answers at all.
	leaveTriesMin = 3
	// fetchBytes is what a fetch asks for. A larger batch comes all the same.
	fetchBytes = 1 << 20
	// lastEpoch ends a membership or a session; acquireExactly makes max_records a strict limit.
	lastEpoch, acquireExactly = -1, 1
	// ackGap acknowledges an offset that has no record.
	ackGap kgo.AckStatus = 0
)

// member is a worker's place in its group.
type member struct {
	client           *kgo.Client
	clock            clock.Clock
	group, topic, id string

	coordinator *kgo.Broker // nil before the first heartbeat, and after one that has failed
	epoch       int32
	nextBeat    time.Duration // by the time elapsed
	assigned    []kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition

	topicID  [16]byte
	isRouted bool // whether the sessions are by the newest assignment and leaders
	sessions []*session
	turn     int // the session that was asked last
	empty    int // fetches in a row that brought nothing

	// lookUp sets these.
	brokers      []int32
	leaderEpochs map[int32]int32 // by partition
}

// session is that with one broker.
type session struct {
	node       int32
	epoch      int32 // of the next request; 0 opens it
	partitions []int32
}

// job is a record that is held.
type job struct {
	*kgo.Record
	from     *session
	delivery int16
	lease    lease
}

func newMember(o *Options) *member {
	return &member{client: o.Client, clock: o.Clock, group: o.Group, topic: o.Topic, id: rand.Text()}
}

// refusal is an error code with the server's sentence, if it has sent one.
func refusal(code int16, said *string) error {
	known := kerr.TypedErrorForCode(code)
	switch {
	case known == nil:
		return nil
	case said == nil || *said == "":
		return known
	}
	own := *known
	own.Description = *said
	return &own
}

// hasCode tells the errors of refusal, which are copies.
func hasCode(err error, of ...*kerr.Error) bool {
	var known *kerr.Error
	return errors.As(err, &known) &&
		slices.ContainsFunc(of, func(e *kerr.Error) bool { return e.Code == known.Code })
}

// beat sends a heartbeat if one is due. The first one joins.
func (m *member) beat(ctx context.Context) error {
	if m.clock.Elapsed() < m.nextBeat {
		return nil
	}
	a, err := m.heartbeat(ctx, m.epoch)
	if hasCode(err, kerr.UnknownMemberID, kerr.FencedMemberEpoch) {
		m.epoch = 0
		a, err = m.heartbeat(ctx, m.epoch)
	}
	if err != nil {
		m.nextBeat = m.clock.Elapsed() + troublePause
		return err
	}
	m.epoch = a.MemberEpoch
	m.nextBeat = m.clock.Elapsed() + time.Duration(a.HeartbeatIntervalMillis)*time.Millisecond
	if a.Assignment != nil {
		m.assigned, m.isRouted = a.Assignment.TopicPartitions, false
	}
	return nil
}

func (m *member) heartbeat(
	ctx context.Context, epoch int32,
) (*kmsg.ShareGroupHeartbeatResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, askMax)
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
		err = refusal(a.ErrorCode, a.ErrorMessage)
	}
	if err != nil {
		m.coordinator = nil
	}
	return a, err
}

// findCoordinator asks unless it is known. kgo would go on sending heartbeats to a broker that has
// handed the group over, for as long as that lives.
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

// lookUp asks who leads the partitions of the topic.
func (m *member) lookUp(ctx context.Context) (*kmsg.MetadataResponseTopic, error) {
	ctx, cancel := context.WithTimeout(ctx, askMax)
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
	return a, refusal(a.Topics[0].ErrorCode, nil)
}

// route gives each assigned partition to the session with its leader. Nothing may be held.
func (m *member) route(ctx context.Context) error {
	topic, err := m.lookUp(ctx)
	if err != nil {
		return err
	}
	// The broker that has answered may not know yet of all that the coordinator has assigned.
	led, unled := map[int32][]int32{}, 0
	for _, t := range m.assigned {
		unled += len(t.Partitions)
		for _, p := range topic.Partitions {
			if t.TopicID == topic.TopicID && slices.Contains(t.Partitions, p.Partition) && p.Leader >= 0 {
				led[p.Leader] = append(led[p.Leader], p.Partition)
				unled--
			}
		}
	}
	m.sessions = slices.DeleteFunc(m.sessions, func(s *session) bool {
		if m.topicID == topic.TopicID && slices.Equal(s.partitions, led[s.node]) {
			delete(led, s.node)
			return false
		}
		m.close(ctx, s)
		return true
	})
	for _, node := range slices.Sorted(maps.Keys(led)) {
		m.sessions = append(m.sessions, &session{node: node, partitions: led[node]})
	}
	m.topicID, m.isRouted = topic.TopicID, unled == 0
	return nil
}

// errUnassigned means that there is no broker to ask now.
var errUnassigned = errors.New("no partition with a leader is assigned")

// take asks the next broker for one record; nil if it has none. It waits there only when all have
// had none.
func (m *member) take(ctx context.Context) (*job, error) {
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

// fetch may return a job together with the error of another partition.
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
	bounded, cancel := context.WithTimeout(ctx, durableMax)
	defer cancel()
	sentAt := m.clock.Elapsed()
	a, err := r.RequestWith(bounded, m.client.Broker(int(s.node)))
	if err == nil {
		err = refusal(a.ErrorCode, a.ErrorMessage)
	}
	if s.count(err); err != nil {
		return nil, err
	}
	lock := time.Duration(a.AcquisitionLockTimeoutMillis) * time.Millisecond
	for _, t := range a.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			err = cmp.Or(err, refusal(p.ErrorCode, p.ErrorMessage))
			for _, acquired := range p.AcquiredRecords {
				for offset := acquired.FirstOffset; offset <= acquired.LastOffset; offset++ {
					record, unread := m.recordAt(p, offset)
					one := &job{record, s, acquired.DeliveryCount, lease{sentAt, lock}}
					switch {
					case errors.Is(unread, errGap):
						err = cmp.Or(err, m.acknowledge(ctx, one, ackGap))
					case unread != nil || j != nil: // A server that is not strict gives more.
						err = cmp.Or(err, unread, m.acknowledge(ctx, one, kgo.AckRelease))
					default:
						j = one
					}
				}
			}
		}
	}
	return j, err
}

// count notes a request. After an error nobody knows whether the server has counted it.
func (s *session) count(err error) {
	if s.epoch = max(s.epoch+1, 1); err != nil {
		s.epoch = 0
	}
}

var errGap = errors.New("the offset has no record")

// recordAt finds a record in the batches of an answer. With an error it has only its place.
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
	place := &kgo.Record{Topic: m.topic, Partition: p.Partition, Offset: offset}
	if read.Err != nil {
		return place, fmt.Errorf("%s-%d offset %d cannot be read: %w", m.topic, p.Partition, offset,
			read.Err)
	}
	return place, errGap
}

// acknowledge returns once the server has made it durable.
func (m *member) acknowledge(ctx context.Context, j *job, how kgo.AckStatus) error {
	if j.from.epoch == 0 {
		return kerr.ShareSessionNotFound
	}
	ctx, cancel := context.WithTimeout(ctx, max(durableMax, j.lease.length))
	defer cancel()
	r := kmsg.NewPtrShareAcknowledgeRequest()
	r.GroupID, r.MemberID, r.ShareSessionEpoch = &m.group, &m.id, j.from.epoch
	r.IsRenewAck = how == kgo.AckRenew
	r.Topics = []kmsg.ShareAcknowledgeRequestTopic{{
		TopicID: m.topicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
			Partition: j.Partition,
			AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				{FirstOffset: j.Offset, LastOffset: j.Offset, AcknowledgeTypes: []int8{int8(how)}},
			},
		}},
	}}
	sentAt := m.clock.Elapsed()
	a, err := r.RequestWith(ctx, m.client.Broker(int(j.from.node)))
	if err == nil {
		err = refusal(a.ErrorCode, a.ErrorMessage)
	}
	if j.from.count(err); err != nil {
		return err
	}
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, refusal(p.ErrorCode, p.ErrorMessage))
		}
	}
	if err == nil && how == kgo.AckRenew {
		length := time.Duration(a.AcquisitionLockTimeoutMillis) * time.Millisecond
		j.lease = lease{sentAt, cmp.Or(length, j.lease.length)}
	}
	return err
}

// close ends a session that holds nothing. It carries no acknowledgement, because the server does
// not take a release in a closing request for a failure of the job.
func (m *member) close(ctx context.Context, s *session) {
	if s.epoch == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askMax)
	defer cancel()
	r := kmsg.NewPtrShareAcknowledgeRequest()
	r.GroupID, r.MemberID, r.ShareSessionEpoch = &m.group, &m.id, lastEpoch
	_, _ = r.RequestWith(ctx, m.client.Broker(int(s.node))) // Else it ends with its connection.
}

// leave ends the sessions and the membership.
func (m *member) leave(ctx context.Context) error {
	for _, s := range m.sessions {
		m.close(ctx, s)
	}
	if m.epoch == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askMax)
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
		if !m.pause(troublePause, ctx.Done()) {
			return err
		}
	}
}
