package api

import (
	"fmt"
	"hash/maphash"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/batchorder"
)

// This file describes clients, batches and error codes to package batchorder, which decides whether
// a batch would overtake a refused one.

// ErrReconnect ends a connection, so that its client sends its unanswered batches again in order.
// The client must be able to read all earlier responses, or it would repeat stored batches.
var ErrReconnect = fmt.Errorf("%w: a batch could overtake a refused one, so the client must connect again; a producer with enable.idempotence=true rarely needs that",
	ErrRefused)

var partitionSeed = maphash.MakeSeed()

// libraryOf recognizes a client library by the software name in its ApiVersions request.
func libraryOf(software string) batchorder.Client {
	switch {
	case strings.Contains(software, "rdkafka"), strings.HasPrefix(software, "confluent-kafka-"):
		return batchorder.Librdkafka
	case software == "apache-kafka-java":
		return batchorder.Java
	}
	return batchorder.Other
}

// newOrder uses the real clock, because the age of a mark is compared with a client's timeout.
func newOrder() *batchorder.Order {
	isRetriable := func(err error) bool { return kafkaError(err).Retriable }
	return batchorder.New(isRetriable, clock.Real().Elapsed)
}

// beginTurn begins the turn of one batch of a topic. With acks=0 a batch needs none, because an
// error ends the connection.
func (p *produceReply) beginTurn(
	acks int16, t *kmsg.ProduceRequestTopic, entry *kmsg.ProduceRequestTopicPartition,
) (turn batchorder.Turn) {
	if acks != 0 {
		s := p.call.session
		// A hash keeps a mark small, however long the name of an unknown topic is.
		topic := maphash.String(partitionSeed, t.Topic) ^ maphash.Bytes(partitionSeed, t.TopicID[:])
		turn = s.order.Begin(s.library, topic+uint64(entry.Partition), entry.Records)
	}
	p.turns = append(p.turns, turn)
	return turn
}

// endTurns reports the finished response to the connection's order.
func (p *produceReply) endTurns() {
	turns := p.turns
	for i := range p.response.Topics {
		entries := p.response.Topics[i].Partitions
		for j := range entries {
			code := entries[j].ErrorCode
			turns[j].End(code == 0 || code == kerr.OutOfOrderSequenceNumber.Code)
		}
		turns = turns[len(entries):]
	}
}
