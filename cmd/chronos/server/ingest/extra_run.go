package ingest

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// ExtraRun returns the request that delivers a copy of a recurring record at once. The copy is a
// record of its own, so nothing that happens to it can affect the original. job must have its value
// and headers. idempotencyKey may be empty.
func ExtraRun(job *pending.Record, idempotencyKey string) Request {
	r := Record{
		Key: job.Key, Value: job.Value, Partition: job.Partition, idempotencyKey: idempotencyKey,
		options: map[string]string{batch.HeaderScheduleDelay: "the extra run"},
	}
	for _, h := range job.Headers {
		if name := []byte(h.Key); !batch.IsControlHeader(name) && !batch.IsAcceptedHeader(name) {
			r.Headers = append(r.Headers, h)
		}
	}
	r.Headers = append(r.Headers, batch.Header{Key: batch.HeaderScheduleDelay, Value: []byte("0")})
	if idempotencyKey != "" {
		r.options[batch.HeaderMessageID] = "idempotency_key"
		r.Headers = append(r.Headers,
			batch.Header{Key: batch.HeaderMessageID, Value: []byte(idempotencyKey)})
	}
	return Request{
		Topic: job.Topic, Records: []Record{r},
		ExtraRun:  &staging.ExtraRun{ID: []byte(job.ID), Overlap: job.Overlap, Of: &job.Position},
		MayCreate: func() error { return metadata.ErrUnknownTopic },
	}
}

// prepareExtraRun removes the topic's custom due-time header.
func (n *Node) prepareExtraRun(r *Record, topic *metadata.Topic) {
	if name := n.o.Replicas.ConfigOf(topic).ScheduleHeaderTs; name != "" {
		r.Headers = slices.DeleteFunc(r.Headers, func(h batch.Header) bool { return h.Key == name })
	}
}
