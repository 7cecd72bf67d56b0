package api

import (
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/batchorder"
)

// A produce response has one offset for a batch, to which clients add the index of each record. It
// cannot describe a batch of which only some records are in the partition log, unless the others
// leave gaps there, which some consumers take for lost data. Such a batch has no offset.
//
// Kafka says that with the base offset -1, which Java and franz-go report for every record. Other
// libraries count up from it, and would report the offsets 0, 1, ... of unrelated records.

// countsFromNoOffset reports whether the client software with this name adds a record's index even
// to the base offset -1. segmentio/kafka-go's writer sends no name, and by default no client ID.
func countsFromNoOffset(software, clientID string) bool {
	if software == "" {
		return clientID == ""
	}
	return software == "sarama" || libraryOf(software) == batchorder.Librdkafka
}

// noticeHiddenOffsets logs once for each connection, because most producers ignore offsets.
func (c *call) noticeHiddenOffsets(about subject) {
	if !c.session.hasHiddenOffsets.Swap(true) {
		c.notice(about, clientlog.None, "plain records are stored, but the response has no offsets for them, because their batch also has a scheduled record, a cancellation or a duplicate; if you need their offsets, send them with another producer")
	}
}

// noOffset returns the base offset that makes the client report a negative offset for each of the
// records. It depends only on the request, so a retry gets the same one.
func (s *Session) noOffset(records []byte) int64 {
	if !s.countsFromNoOffset || len(records) < batch.HeaderBytes {
		return -1
	}
	return -int64(max(batch.Batch(records).Count(), 1))
}
