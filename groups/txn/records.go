package txn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// The coordinator writes these versions of Kafka's record formats. It also reads value version 0.
const (
	keyVersion   = 0
	valueVersion = 1
)

// errRecord is wrapped by all errors from decoding a stored record.
var errRecord = errors.New("corrupt record in the transaction state topic")

func keyOf(id string) []byte {
	key := kmsg.TxnMetadataKey{Version: keyVersion, TransactionalID: id}
	return key.AppendTo(make([]byte, 0, 4+len(id)))
}

func tombstoneOf(id string, now clock.UnixMs) coordinator.Record {
	return coordinator.Record{Key: keyOf(id), Timestamp: now}
}

func recordOf(id string, m *metadata) coordinator.Record {
	v := kmsg.NewTxnMetadataValue()
	v.Version = valueVersion
	v.ProducerID, v.ProducerEpoch = int64(m.producer.ID), int16(m.producer.Epoch)
	v.PreviousProducerID, v.NextProducerID = int64(m.previousID), int64(m.nextID)
	v.TimeoutMillis = int32(m.timeout.Milliseconds())
	v.State = kmsg.TransactionState(m.state)
	v.LastUpdateTimestamp, v.StartTimestamp = int64(m.updatedAt), int64(m.startedAt)
	v.ClientTransactionVersion = m.version
	for _, tp := range m.partitions { // sorted by topic
		if n := len(v.Topics); n == 0 || v.Topics[n-1].Topic != tp.Topic {
			t := kmsg.NewTxnMetadataValueTopic()
			t.Topic = tp.Topic
			v.Topics = append(v.Topics, t)
		}
		t := &v.Topics[len(v.Topics)-1]
		t.Partitions = append(t.Partitions, tp.Partition)
	}
	return coordinator.Record{
		Key: keyOf(id), Timestamp: m.updatedAt, Value: v.AppendTo(make([]byte, 0, 96)),
	}
}

// decodedRecord is a record of the transaction state topic.
type decodedRecord struct {
	id       string
	metadata *metadata // nil for a tombstone
	known    bool      // false for a kind of record that this version does not know
}

// decodeRecord decodes one record of the transaction state topic. As in the offsets topic, an
// unknown key version is left to the caller.
func decodeRecord(key, value []byte) (decodedRecord, error) {
	if len(key) < 2 {
		return decodedRecord{}, fmt.Errorf("key of %d bytes: %w", len(key), errRecord)
	}
	if binary.BigEndian.Uint16(key) != keyVersion {
		return decodedRecord{}, nil
	}
	var k kmsg.TxnMetadataKey
	if err := k.ReadFrom(key); err != nil {
		return decodedRecord{}, fmt.Errorf("key: %w: %w", errRecord, err)
	}
	s := decodedRecord{id: k.TransactionalID, known: true}
	if value == nil {
		return s, nil
	}
	v := kmsg.NewTxnMetadataValue()
	if err := v.ReadFrom(value); err != nil {
		return decodedRecord{}, fmt.Errorf("transactional id %q: %w: %w", s.id, errRecord, err)
	}
	if v.Version > valueVersion || v.State < 0 || State(v.State) >= Dead || v.ProducerID < 0 ||
		v.ProducerEpoch < 0 {
		return decodedRecord{}, fmt.Errorf("transactional id %q: version %d, state %d, producer id %d, "+
			"epoch %d: %w", s.id, v.Version, v.State, v.ProducerID, v.ProducerEpoch, errRecord)
	}
	s.metadata = metadataOf(&v)
	return s, nil
}

func metadataOf(v *kmsg.TxnMetadataValue) *metadata {
	m := uninitialized
	m.state = State(v.State)
	m.producer = Producer{batch.ProducerID(v.ProducerID), batch.ProducerEpoch(v.ProducerEpoch)}
	m.nextID, m.previousID = batch.ProducerID(v.NextProducerID), batch.ProducerID(v.PreviousProducerID)
	m.timeout = time.Duration(v.TimeoutMillis) * time.Millisecond
	m.startedAt, m.updatedAt = clock.UnixMs(v.StartTimestamp), clock.UnixMs(v.LastUpdateTimestamp)
	m.version = v.ClientTransactionVersion
	var all []TopicPartition
	for i := range v.Topics {
		for _, p := range v.Topics[i].Partitions {
			all = append(all, TopicPartition{v.Topics[i].Topic, p})
		}
	}
	if len(all) > 0 {
		m.partitions = m.partitions.with(all)
	}
	m.lastProducer = m.inferLastProducer()
	return &m
}

// inferLastProducer reconstructs lastProducer from the stored fields. If the end of the last
// transaction raised the epoch, the result is the producer with the previous epoch.
func (m *metadata) inferLastProducer() Producer {
	switch {
	case !m.state.ended() || m.version < versionBump:
		return NoProducer
	case m.nextID != batch.NoProducerID:
		return Producer{m.producer.ID, epochMax}
	case m.producer.Epoch == 0 && m.previousID != batch.NoProducerID:
		return Producer{m.previousID, epochMax} // the previous ID's epochs were exhausted
	case m.producer.Epoch == 0 || m.producer.Epoch == math.MaxInt16:
		return NoProducer // the producer was fenced
	default:
		return Producer{m.producer.ID, m.producer.Epoch - 1}
	}
}
