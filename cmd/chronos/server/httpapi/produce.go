package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/fair"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/ingest"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	// recordsBodyBytesMax limits the body of a produce request. It fits a record of the default
	// max.message.bytes in base64.
	recordsBodyBytesMax = 4 << 20
	// producingBytesMax limits a user's produce requests. A request counts with its body, and
	// with recordBytes and headerBytes for each record and header. The copies that it makes take a
	// few times as much.
	producingBytesMax, recordBytes, headerBytes = 32 << 20, 1024, 64
)

// Records is the backend for produced records. *ingest.Node implements it.
type Records interface {
	Produce(context.Context, ingest.Request) (ingest.Result, error)
}

// Produced is the response to a produce request.
type Produced struct {
	Receipts []Receipt `json:"receipts"` // in the order of the request's records
	Warnings []string  `json:"warnings,omitempty"`
}

// Receipt says what has become of one record.
type Receipt struct {
	Partition int32         `json:"partition"`
	Offset    *batch.Offset `json:"offset,omitempty"`
	Due       string        `json:"due,omitempty"`
	DueMs     *timer.UnixMs `json:"due_ms,omitempty"`
	Duplicate bool          `json:"duplicate"`
	Unchanged bool          `json:"unchanged,omitempty"` // the declaration has no effect
	Cancelled bool          `json:"cancelled,omitempty"` // its parent was, so it is dropped
	Error     string        `json:"error,omitempty"`     // only in a Problem
}

func receiptOf(r ingest.Receipt) Receipt {
	out := Receipt{
		Partition: r.Partition, Cancelled: r.Kind == staging.FateOrphan,
		Duplicate: r.Kind == staging.FateDuplicate, Unchanged: r.Kind == staging.FateUnchanged,
	}
	switch {
	case r.Err != nil:
		out.Error = r.Err.Error()
	case r.Kind == staging.FatePlain:
		out.Offset = &r.Offset
	case r.Kind == staging.FateScheduled:
		out.Due, out.DueMs = FormatTimestamp(r.Due), &r.Due
	}
	return out
}

// produceRecords stores one record or a batch. Like a Kafka producer's writes, it is not audited.
func produceRecords(c *call) (any, error) { return c.produce(c.mayCreateTopic) }

// enqueueJobs is like produceRecords, but creates no topic, so a misspelled queue is an error.
func enqueueJobs(c *call) (any, error) {
	return c.produce(func() error {
		return fmt.Errorf("%w: %s; check the queue's name, or create the queue first",
			metadata.ErrUnknownTopic, c.request.PathValue("topic"))
	})
}

func (c *call) produce(mayCreate func() error) (any, error) {
	memory := &reservation{budget: c.api.producing, user: c.caller.Principal}
	defer memory.release()
	records, err := c.readRecords(memory)
	if err != nil {
		return nil, err
	}
	topic, trace := c.request.PathValue("topic"), ingest.TraceOf(c.request.Header)
	if err := memory.grow(len(records) * trace.Bytes()); err != nil {
		return nil, err
	}
	var warnings []string
	result, err := c.Records.Produce(c.ctx, ingest.Request{
		Topic: topic, Records: records, Trace: trace, MayCreate: mayCreate,
		Sender: staging.Owner{Principal: c.caller.Principal, ClientID: quotaClientID},
		Created: func() {
			c.audit("topic auto-created", zap.String("topic", topic))
			warnings = []string{"this request has created the topic " + topic +
				"; if you meant a queue, check its name"}
		},
	})
	if err != nil {
		return nil, err
	}
	result.Warnings = append(result.Warnings, warnings...)
	return responseOf(result)
}

// readProduced reads a body, and charges it to the produce quota.
func (c *call) readProduced(memory *reservation) ([]byte, error) {
	if err := checkMediaType(c.request); err != nil {
		return nil, err
	}
	if c.request.ContentLength > recordsBodyBytesMax {
		return nil, &http.MaxBytesError{Limit: recordsBodyBytesMax}
	}
	body, err := io.ReadAll(reservingReader{c.request.Body, memory})
	c.chargeProduced(len(body))
	switch {
	case errors.As(err, new(*http.MaxBytesError)), errors.As(err, new(*Problem)):
		return nil, err
	case err != nil:
		return nil, unreadBody(err)
	}
	return body, nil
}

func (c *call) readRecords(memory *reservation) ([]ingest.Record, error) {
	body, err := c.readProduced(memory)
	if err != nil {
		return nil, err
	}
	records, err := ingest.Decode(body, c.request.Header.Values("Idempotency-Key"))
	if err != nil {
		return nil, err
	}
	overhead := 0
	for i := range records {
		overhead += recordBytes + headerBytes*len(records[i].Headers)
	}
	return records, memory.grow(overhead)
}

// mayCreateTopic checks the permission to auto-create the topic in the path.
func (c *call) mayCreateTopic() error {
	if c.authorizer().Holds(c.caller.Client, acl.Create, acl.OfCluster()) {
		c.operation, c.resource = acl.Create, acl.OfCluster()
		return nil
	}
	return onTopic(acl.Create)(c)
}

// responseOf returns the receipts, or a problem that has them if a record has failed. A failure
// that a retry may cure decides the status, because its records may have been stored.
func responseOf(result ingest.Result) (any, error) {
	response := Produced{make([]Receipt, len(result.Receipts)), result.Warnings}
	var first, transient error
	failed := 0
	for i, r := range result.Receipts {
		response.Receipts[i] = receiptOf(r)
		if r.Err != nil {
			first, failed = cmp.Or(first, r.Err), failed+1
		}
		if errors.Is(r.Err, ingest.ErrUnavailable) {
			transient = cmp.Or(transient, r.Err)
		}
	}
	if failed == 0 {
		return response, nil
	}
	outcome := "were not stored"
	if transient != nil {
		outcome = "may or may not be stored, so only an idempotency key makes a retry safe"
	}
	p := problemOf(cmp.Or(transient, first))
	p.Detail += "; " + strconv.Itoa(failed) + " of " + strconv.Itoa(len(result.Receipts)) +
		" records " + outcome
	p.Receipts = response.Receipts
	return nil, p
}

// reservation is one request's part of producingBytesMax. It never waits, because requests that
// wait with a part of their memory could block each other.
type reservation struct {
	budget *fair.Pool
	user   string
	bytes  int
}

func (r *reservation) grow(bytes int) error {
	if !r.budget.TryTake(r.user, bytes) {
		return problemf(kindBusy, "too many requests are in flight, so nothing was stored; try again")
	}
	r.bytes += bytes
	return nil
}

func (r *reservation) release() { r.budget.Release(r.user, r.bytes) }

// reservingReader reserves the bytes of a body as they arrive, so that a client holds no more
// memory than it has sent.
type reservingReader struct {
	body   io.Reader
	memory *reservation
}

// Read implements io.Reader.
func (r reservingReader) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	return n, cmp.Or(r.memory.grow(n), err)
}
