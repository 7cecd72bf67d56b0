package command

import (
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
)

const (
	// batchBytesMax is a batch size that every topic accepts, unless its max.message.bytes was
	// lowered.
	batchBytesMax = 1_000_000
	// batchBytesMin is the lowest batch size limit that kgo supports.
	batchBytesMin = 512
	// batchOverheadBytes is an upper bound on the size of a single-record batch, excluding the key,
	// value and headers.
	batchOverheadBytes = 128
	// headerOverheadBytes is an upper bound on the size of a header, excluding its name and value.
	headerOverheadBytes = 10
)

// batchBytesOf returns the batch size limit for a topic, or the broker's default if the topic does
// not exist yet. It falls back to batchBytesMax on errors, because a user may be authorized to
// produce but not to describe configs.
func batchBytesOf(ctx context.Context, client *kgo.Client, topic string) int32 {
	all, _ := configs.Query{Kind: configs.Topic}.Get(ctx, client, topic)
	limit := all["max.message.bytes"].Text
	if limit == "" {
		if id, broker, err := (remote.Cluster{Client: client}).AnyBroker(ctx); err == nil {
			all, _ = configs.Query{Kind: configs.Broker}.Get(ctx, broker, strconv.Itoa(int(id)))
			limit = all["message.max.bytes"].Text
		}
	}
	if n, err := strconv.Atoi(limit); err == nil {
		return int32(min(n, batchBytesMax))
	}
	return batchBytesMax
}

// clientFor returns the client for a record. A record that exceeds the batch size limit is sent on
// its own, and the server decides whether it is too large. The topic's limit may be above
// batchBytesMax, and the server measures the size after compression, and the client before.
func (s *sender) clientFor(r *kgo.Record) *kgo.Client {
	size := batchOverheadBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverheadBytes + len(h.Key) + len(h.Value)
	}
	if s.batchBytes >= batchBytesMin && size <= int(s.batchBytes) {
		return s.client
	}
	return s.largeClient
}
