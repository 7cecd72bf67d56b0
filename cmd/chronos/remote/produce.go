package remote

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// PutMax is how long put tries to reach the server.
const PutMax = 30 * time.Second

// Accepted is how put answers.
type Accepted struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

// Produce sends one record. The client's own producer is not used: it drops the sentence with which
// a server refuses a record. A producer id makes a request that is sent again the same request.
func Produce(ctx context.Context, addr string, m Message) (Accepted, error) {
	client, err := NewKafkaClient(addr, "chronos-schedule-put")
	if err != nil {
		return Accepted{}, err
	}
	defer client.Close()
	p := producer{client: client, message: m}
	if err := p.locate(ctx); err != nil {
		return Accepted{}, p.unreached(ctx, addr, err)
	}
	if err := p.begin(ctx); err != nil {
		return Accepted{}, p.unreached(ctx, addr, err)
	}
	if err := p.deliver(ctx); err != nil {
		return Accepted{}, p.unreached(ctx, addr, err)
	}
	return Accepted{Topic: m.Topic, Partition: p.partition}, nil
}

// producer sends one record.
type producer struct {
	client  *kgo.Client
	message Message

	topicID   [16]byte
	partition int32
	leader    int32
	hasOthers bool // replicas, one of which may take over
	id        batch.ProducerID
	epoch     batch.ProducerEpoch
}

// unreached says more about an error that is not the server's.
func (p *producer) unreached(ctx context.Context, addr string, err error) error {
	var known *kerr.Error
	var refused *RefusedError
	switch {
	case errors.As(err, &refused), errors.As(err, &known):
		return err
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("no answer of %s within %s; is a server there? --kafka names its --kafka-addr",
			addr, PutMax)
	default:
		return fmt.Errorf("%w; is a server there? --kafka names its --kafka-addr", err)
	}
}

// locate finds the partition, and creates the topic where the server does that.
func (p *producer) locate(ctx context.Context) error {
	for {
		topic, err := p.metadata(ctx)
		if err == nil {
			return p.choose(topic)
		}
		var known *kerr.Error
		if !errors.As(err, &known) || !known.Retriable {
			return err
		}
		if !pause(ctx) {
			return err
		}
	}
}

// pause waits before another try, and reports false if the time is up.
func pause(ctx context.Context) bool {
	timer := clock.Real().NewTimer(metadataRetry)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C():
		return true
	}
}

func (p *producer) metadata(ctx context.Context) (kmsg.MetadataResponseTopic, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.AllowAutoTopicCreation = true
	topic := kmsg.NewMetadataRequestTopic()
	topic.Topic = kmsg.StringPtr(p.message.Topic)
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, p.client)
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	if len(response.Topics) != 1 {
		return kmsg.MetadataResponseTopic{}, errors.New("the server does not say where the topic is")
	}
	return response.Topics[0], refusalFor(response.Topics[0].ErrorCode, nil)
}

// choose takes the partition that every Kafka client takes for the key.
func (p *producer) choose(topic kmsg.MetadataResponseTopic) error {
	p.topicID = topic.TopicID
	p.partition = p.message.Partition
	if p.partition == PartitionAny {
		by := kgo.StickyKeyPartitioner(nil).ForTopic(p.message.Topic)
		record := &kgo.Record{Key: p.message.Record.Key}
		p.partition = int32(by.Partition(record, len(topic.Partitions)))
	}
	for _, one := range topic.Partitions {
		if one.Partition == p.partition {
			p.leader, p.hasOthers = one.Leader, len(one.Replicas) > 1
			return refusalFor(one.ErrorCode, nil)
		}
	}
	return &RefusedError{text: fmt.Sprintf("there is no partition %d of %s; it has %d, which count "+
		"from 0", p.partition, p.message.Topic, len(topic.Partitions))}
}

// begin gets a producer id.
func (p *producer) begin(ctx context.Context) error {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.ProducerID, request.ProducerEpoch = -1, -1
	response, err := request.RequestWith(ctx, p.client)
	if err != nil {
		return err
	}
	p.id, p.epoch = batch.ProducerID(response.ProducerID), batch.ProducerEpoch(response.ProducerEpoch)
	return refusalFor(response.ErrorCode, nil)
}

// deliver sends the record, and follows a leader that has died or handed over, until ctx ends. By
// the producer id the next one knows a record that it has already.
func (p *producer) deliver(ctx context.Context) error {
	for {
		err := p.send(ctx)
		var known *kerr.Error
		var refused *RefusedError
		isFinal := errors.As(err, &refused) || errors.As(err, &known)
		if err == nil || !p.hasOthers || isFinal && !errors.Is(err, kerr.NotLeaderForPartition) ||
			!pause(ctx) {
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
	record := p.message.Record
	record.TimestampMs = p.message.Created
	if err := builder.Append(record); err != nil {
		return err
	}
	records, err := builder.Build(nil)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrProduceRequest()
	request.Acks, request.TimeoutMillis = -1, int32(PutMax.Milliseconds())
	topic := kmsg.NewProduceRequestTopic()
	topic.Topic, topic.TopicID = p.message.Topic, p.topicID
	partition := kmsg.NewProduceRequestTopicPartition()
	partition.Partition, partition.Records = p.partition, records
	topic.Partitions = append(topic.Partitions, partition)
	request.Topics = append(request.Topics, topic)
	response, err := p.client.Broker(int(p.leader)).RetriableRequest(ctx, request)
	if err != nil {
		return err
	}
	topics := response.(*kmsg.ProduceResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return errors.New("the server does not say what became of the record")
	}
	answer := topics[0].Partitions[0]
	if answer.ErrorCode == kerr.NotLeaderForPartition.Code && p.hasOthers {
		return kerr.NotLeaderForPartition
	}
	message := answer.ErrorMessage
	if len(answer.ErrorRecords) > 0 {
		message = answer.ErrorRecords[0].ErrorMessage
	}
	return refusalFor(answer.ErrorCode, message)
}

// RefusedError is a refusal in the server's words.
type RefusedError struct{ text string }

// Error returns them.
func (e *RefusedError) Error() string { return e.text }

// refusalFor is the error of a code, in the server's words where it has some.
func refusalFor(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err == nil || message == nil || *message == "" {
		return err
	}
	return &RefusedError{text: fmt.Sprintf("%s (%s)", *message, kerr.TypedErrorForCode(code).Message)}
}

// PartitionAny is the default of --partition, which no partition has.
const PartitionAny = -1

// Message is one record and where it goes.
type Message struct {
	Topic     string
	Partition int32 // PartitionAny: follows from the key
	Record    batch.RecordFields
	Created   batch.UnixMs
}
