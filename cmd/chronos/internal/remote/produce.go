package remote

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// ProduceTimeout is the timeout that callers apply to Produce.
const ProduceTimeout = 30 * time.Second

// failoverMax is how long Produce waits for an election. The rest of ProduceTimeout is for the last
// response, so that a lasting outage ends with the server's message.
const failoverMax = ProduceTimeout / 2

// Accepted identifies the partition that accepted a record. It is the JSON output of chronos
// schedule put.
type Accepted struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Warning is about a misspelled queue, a duplicate, or a recurring record that was replaced.
	Warning string `json:"warning,omitempty"`
	// Unchanged is set for a declaration without an effect, and Ended for one that leaves no run.
	Unchanged bool `json:"unchanged,omitempty"`
	Ended     bool `json:"ended,omitempty"`
	// Scheduling is the leader's response just before it accepted the record. Its time is
	// Message.Created if the leader does not report one.
	Scheduling `json:"-"`
}

// Produce sends one record with a client of the broker. It builds the request itself, because kgo's
// producer drops the server's error message for a rejected record. It obtains a producer ID, so
// that retries are idempotent.
func Produce(ctx context.Context, broker Broker, client *kgo.Client, m Message) (Accepted, error) {
	p := producer{
		client: client, message: m, waitUntil: clock.Real().Now().Add(failoverMax),
		warning: MisspelledQueue(ctx, client, m.Topic),
	}
	if err := p.locate(ctx); err != nil {
		return Accepted{}, p.withConnectHint(ctx, broker.Addr, err)
	}
	if err := p.initProducerID(ctx); err != nil {
		return Accepted{}, p.withConnectHint(ctx, broker.Addr, err)
	}
	scheduling := DescribeScheduling(ctx, client.Broker(int(p.leader)), m.Topic, m.Created)
	if err := scheduling.Rules.CheckFlags(m.Record.Headers); err != nil {
		return Accepted{}, err
	}
	if err := p.sendToLeader(ctx); err != nil {
		return Accepted{}, p.withConnectHint(ctx, broker.Addr, err)
	}
	isOver := strings.Contains(p.remarks, partition.OverWarning)
	return Accepted{
		Topic: m.Topic, Partition: p.partition, Warning: p.warning, Scheduling: scheduling,
		Unchanged: isOver || strings.Contains(p.remarks, partition.UnchangedNotice),
		Ended:     isOver || strings.Contains(p.remarks, partition.EndsWarning),
	}, nil
}

// producer holds the state of one call to Produce.
type producer struct {
	client    *kgo.Client
	message   Message
	waitUntil time.Time // see failoverMax

	topicID      [16]byte
	partition    int32
	leader       int32
	isReplicated bool // whether another replica can take over as leader
	id           batch.ProducerID
	epoch        batch.ProducerEpoch
	warning      string
	remarks      string // the message of a successful response
}

// withConnectHint adds a hint to check the server's address, unless the error came from the server.
func (p *producer) withConnectHint(ctx context.Context, addr string, err error) error {
	switch {
	case service.IsAnswer(err):
		return err
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("timeout: no response from %s within %s; %w", addr, ProduceTimeout, ErrNoBroker)
	default:
		return fmt.Errorf("%w; %w", err, ErrNoBroker)
	}
}

// awaitsElection reports whether an election may still remove the cause of err. A record with an ID
// gets NOT_ENOUGH_REPLICAS while any partition of its topic has no leader.
func (p *producer) awaitsElection(err error) bool {
	lacksLeader := errors.Is(err, kerr.LeaderNotAvailable) || errors.Is(err, kerr.NotEnoughReplicas)
	return lacksLeader && p.isReplicated && clock.Real().Now().Before(p.waitUntil)
}

// locate finds the partition and its leader. The metadata request creates the topic if the server
// allows automatic creation.
func (p *producer) locate(ctx context.Context) error {
	for {
		topic, err := p.metadata(ctx)
		mayPass := kerr.IsRetriable(err)
		if err == nil {
			err = p.choose(topic)
			mayPass = p.awaitsElection(err)
		}
		if !mayPass || !task.Sleep(clock.Real(), metadataRetry, ctx.Done()) {
			return err
		}
	}
}

func (p *producer) metadata(ctx context.Context) (kmsg.MetadataResponseTopic, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.AllowAutoTopicCreation = true
	topic := kmsg.NewMetadataRequestTopic()
	topic.Topic = new(p.message.Topic)
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, p.client)
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	if len(response.Topics) != 1 {
		return kmsg.MetadataResponseTopic{}, errors.New(
			"the metadata response does not contain the topic")
	}
	return response.Topics[0], service.ErrorOf(response.Topics[0].ErrorCode, nil)
}

// choose selects the partition and records its leader. Unless the message names a partition, it
// follows record.Partition.
func (p *producer) choose(topic kmsg.MetadataResponseTopic) error {
	p.topicID = topic.TopicID
	p.partition = p.message.Partition
	if r, n := &p.message.Record, len(topic.Partitions); p.partition == PartitionAny {
		var ok bool
		p.partition, ok = record.Partition(r.Key, record.NameOf(r.Headers), n)
		if !ok {
			p.partition = rand.Int32N(int32(n))
		}
	}
	for _, one := range topic.Partitions {
		if one.Partition == p.partition {
			p.leader, p.isReplicated = one.Leader, len(one.Replicas) > 1
			return service.ErrorOf(one.ErrorCode, nil)
		}
	}
	return service.Errorf("there is no partition %d of %s; the topic has %d, numbered from 0",
		p.partition, p.message.Topic, len(topic.Partitions))
}

// initProducerID obtains a producer ID and epoch.
func (p *producer) initProducerID(ctx context.Context) error {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.ProducerID, request.ProducerEpoch = -1, -1
	response, err := request.RequestWith(ctx, p.client)
	if err != nil {
		return err
	}
	p.id, p.epoch = batch.ProducerID(response.ProducerID), batch.ProducerEpoch(response.ProducerEpoch)
	return service.ErrorOf(response.ErrorCode, nil)
}

// sendToLeader sends the record, and retries after a leader failure or a leadership transfer.
// The producer ID lets the new leader detect a duplicate.
func (p *producer) sendToLeader(ctx context.Context) error {
	for {
		err := p.send(ctx)
		isFinal := service.IsAnswer(err) && !errors.Is(err, kerr.NotLeaderForPartition) &&
			!p.awaitsElection(err) || errors.Is(err, service.ErrMisadvertised)
		if err == nil || !p.isReplicated || isFinal ||
			!task.Sleep(clock.Real(), metadataRetry, ctx.Done()) {
			return err
		}
		p.message.Partition = p.partition
		if err := p.locate(ctx); err != nil {
			return err
		}
	}
}

func (p *producer) send(ctx context.Context) error {
	builder := batch.NewBuilder(batch.BuilderOptions{
		BaseTimestamp: p.message.Created, ProducerID: p.id, ProducerEpoch: p.epoch,
	})
	fields := p.message.Record
	fields.TimestampMs = p.message.Created
	if err := builder.Append(fields); err != nil {
		return err
	}
	records, err := builder.Build(nil)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrProduceRequest()
	request.Acks, request.TimeoutMillis = -1, int32(ProduceTimeout.Milliseconds())
	topic := kmsg.NewProduceRequestTopic()
	topic.Topic, topic.TopicID = p.message.Topic, p.topicID
	topic.Partitions = []kmsg.ProduceRequestTopicPartition{{Partition: p.partition, Records: records}}
	request.Topics = append(request.Topics, topic)
	response, err := p.client.Broker(int(p.leader)).RetriableRequest(ctx, request)
	if err != nil {
		return err
	}
	topics := response.(*kmsg.ProduceResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return errors.New("the produce response does not contain the partition")
	}
	result := topics[0].Partitions[0]
	if result.ErrorCode == kerr.NotLeaderForPartition.Code && p.isReplicated {
		return kerr.NotLeaderForPartition
	}
	message := result.ErrorMessage
	if result.ErrorCode == 0 && message != nil { // The caller can predict the warnings before it.
		p.remarks = *message
		if at := strings.Index(*message, partition.RecurringWarning); at >= 0 {
			p.warning = (*message)[at:]
		} else if strings.Contains(*message, partition.DuplicateWarning) {
			p.warning = partition.DuplicateWarning
		}
	}
	if len(result.ErrorRecords) > 0 {
		message = result.ErrorRecords[0].ErrorMessage
	}
	return service.ErrorOf(result.ErrorCode, message)
}

// PartitionAny is the default of --partition, and means that no partition was specified.
const PartitionAny = -1

// Message is a record and its destination.
type Message struct {
	Topic     string
	Partition int32 // PartitionAny selects the partition by key or schedule ID.
	Record    batch.RecordFields
	Created   batch.UnixMs
}
