package remote

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/url"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Recurring returns the pending recurring record that a record declares again, or nil.
func (c *HTTPClient) Recurring(
	ctx context.Context, topic string, name record.Name,
) (*httpapi.Schedule, error) {
	if !name.Declares() {
		return nil, nil
	}
	var page httpapi.Page
	query := url.Values{"topic": {topic}, "id_base64": {base64.StdEncoding.EncodeToString(name.ID)}}
	err := c.getExtra(ctx, "whether the record is pending", "/v1/schedules?"+query.Encode(), &page)
	if err != nil || len(page.Schedules) == 0 || Newest(page).Recurrence == nil {
		return nil, err
	}
	return new(Newest(page)), nil
}

// Newest returns the current record of a page that lists one schedule ID, and is not empty. A
// record in another partition stays for a moment after it was replaced.
func Newest(page httpapi.Page) httpapi.Schedule {
	return slices.MaxFunc(page.Schedules, func(a, b httpapi.Schedule) int {
		return cmp.Compare(a.AppendedMs, b.AppendedMs)
	})
}

// NameOf is record.NameOf for a record of kgo.
func NameOf(r *kgo.Record) record.Name {
	headers := make([]batch.Header, len(r.Headers))
	for i, h := range r.Headers {
		headers[i] = batch.Header(h)
	}
	return record.NameOf(headers)
}

// stickyBytes is how much kgo's default partitioner sends to one partition before it picks another.
const stickyBytes = 64 << 10

// Partitioner sends a record to its Partition, unless that is PartitionAny, and otherwise follows
// record.Partition. It leaves the remaining records to kgo's default partitioner.
type Partitioner struct{ kgo.TopicBackupPartitioner }

// ForTopic implements kgo.Partitioner.
func (Partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	standard := kgo.UniformBytesPartitioner(stickyBytes, true, true, nil).ForTopic(topic)
	return Partitioner{standard.(kgo.TopicBackupPartitioner)}
}

// RequiresConsistency implements kgo.TopicPartitioner.
func (Partitioner) RequiresConsistency(r *kgo.Record) bool {
	if r.Partition != PartitionAny || r.Key != nil {
		return true
	}
	return len(NameOf(r).ID) > 0
}

// PartitionByBackup implements kgo.TopicBackupPartitioner.
func (p Partitioner) PartitionByBackup(r *kgo.Record, n int, backups kgo.TopicBackupIter) int {
	if r.Partition != PartitionAny {
		return int(r.Partition)
	}
	if index, ok := record.Partition(r.Key, NameOf(r), n); ok {
		return int(index)
	}
	return p.TopicBackupPartitioner.PartitionByBackup(r, n, backups)
}
