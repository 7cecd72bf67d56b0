package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file has the long poll of an HTTP worker, and what all routes for workers share.

const (
	// waitMax caps the wait of a poll. Debian's HAProxy gives up after 50 s, and nginx after 60 s.
	waitMax = 45 * time.Second
	// sendTimeout is the time that a client has to read the jobs of a poll.
	sendTimeout = 30 * time.Second
	// pullBodyBytesMax fits pull.JobsMax receipts, or a long stack trace as a reason.
	pullBodyBytesMax = 1 << 20
	// pullingBytesMax limits the bodies that are being read from a user's workers.
	pullingBytesMax = 32 << 20
)

// Received is the response to a poll.
type Received struct {
	Jobs      []ReceivedJob `json:"jobs"`
	LockMs    int64         `json:"lock_ms,omitempty"`
	TimeoutMs int64         `json:"timeout_ms,omitempty"`
	Results   []Settled     `json:"results,omitzero"` // for the receipts in complete
	Retry     *StepRetry    `json:"retry,omitempty"`  // only with the jobs of a workflow queue
}

// ReceivedJob is one attempt of a job.
type ReceivedJob struct {
	Receipt     string       `json:"receipt"`
	Topic       string       `json:"topic"`
	Partition   int32        `json:"partition"`
	Offset      batch.Offset `json:"offset"`
	Attempt     int16        `json:"attempt"`
	IsSuspect   bool         `json:"suspect,omitempty"`
	TimestampMs clock.UnixMs `json:"timestamp_ms"`
	DeadlineMs  clock.UnixMs `json:"deadline_ms,omitempty"`
	ID          *string      `json:"id,omitempty"` // the schedule ID
	IDBase64    *string      `json:"id_base64,omitempty"`
	Parent      string       `json:"parent,omitempty"` // names this job in its successor
	Key         *string      `json:"key,omitempty"`
	KeyBase64   *string      `json:"key_base64,omitempty"`
	Value       *string      `json:"value,omitempty"`
	ValueBase64 *string      `json:"value_base64,omitempty"`
	Headers     []Header     `json:"headers,omitempty"`
	Run         *Run         `json:"run,omitempty"`
}

func receivedJobOf(j *pull.Job, receipts pull.Receipts) ReceivedJob {
	id, key, value := octetsOf(j.ScheduleID), octetsOf(j.Key), octetsOf(j.Value)
	return ReceivedJob{
		Receipt: receipts.Format(j.Receipt), Topic: j.Topic, Partition: j.Receipt.Partition.Index,
		Offset: j.Receipt.Offset, Attempt: j.Attempt, TimestampMs: j.Timestamp, DeadlineMs: j.Deadline,
		ID: id.Text, IDBase64: id.Base64, Key: key.Text, KeyBase64: key.Base64,
		Value: value.Text, ValueBase64: value.Base64, Headers: headersOf(j.Headers),
		IsSuspect: j.IsSuspect,
	}
}

// parentOf returns the value of chronos-schedule-parent that names a job, or "" if it has no ID.
func parentOf(j *pull.Job) string {
	for _, h := range slices.Backward(j.Headers) {
		if len(j.ScheduleID) > 0 && h.Key == batch.HeaderPosition {
			return strconv.Itoa(int(j.Receipt.Partition.Index)) + ":" + string(h.Value)
		}
	}
	return ""
}

type receiveBody struct {
	Max      *int     `json:"max"`
	Wait     *span    `json:"wait"`
	Complete []string `json:"complete"` // it gets empty results
	Runs     bool     `json:"runs"`
}

// span is a duration in a worker's request. It needs a unit, because other queues count seconds
// where this API counts milliseconds.
type span time.Duration

// UnmarshalJSON accepts a string such as "30s", or 0.
func (s *span) UnmarshalJSON(data []byte) error {
	text := string(data)
	_ = json.Unmarshal(data, &text) // Any other JSON value is reported as it was written.
	d, err := timetext.ParseDelay(text)
	*s = span(d)
	if err != nil {
		return invalidf("the duration %v", err)
	}
	return nil
}

// readPullBody is readBody within pullingBytesMax, but keeps empty lists. A request without a body
// leaves into unchanged.
func (c *call) readPullBody(into any) error {
	if c.Workers == nil {
		return problemf(kindUnavailable, "this server does not serve HTTP workers")
	}
	memory := &reservation{budget: c.api.pulling, user: c.caller.Principal}
	defer memory.release()
	text, err := io.ReadAll(reservingReader{c.request.Body, memory})
	switch {
	case errors.As(err, new(*http.MaxBytesError)), errors.As(err, new(*Problem)):
		return err
	case err != nil:
		return unreadBody(err)
	case len(text) == 0:
		return nil
	}
	if err := checkMediaType(c.request); err != nil {
		return err
	}
	if text, err = textOf(text); err != nil {
		return err
	}
	return decodeBody(text, into)
}

// worker describes the caller to package pull.
func (c *call) worker() pull.Caller {
	client, authorizer, group := c.caller.Client, c.authorizer(), acl.OfGroup(c.group())
	identity := client.Addr.AppendTo([]byte(client.Principal + "\n" + client.ClientID + "\n"))
	return pull.Caller{
		Principal: client.Principal, Worker: pull.WorkerID(crc32.ChecksumIEEE(identity)),
		MayRead: func(topic string) bool {
			return authorizer.Authorize(client, acl.Read, group) &&
				authorizer.Authorize(client, acl.Read, acl.OfTopic(topic))
		},
	}
}

// pullProblem converts the errors of package pull.
func (c *call) pullProblem(err error) error {
	switch {
	case errors.Is(err, pull.ErrNotAuthorized):
		return c.caller.Deny(err.Error())
	case errors.Is(err, pull.ErrUnavailable):
		return problemf(kindUnavailable, "%v", err)
	case errors.Is(err, pull.ErrBusy):
		return c.atLimit(problemf(kindBusy, "%v", err))
	case errors.Is(err, pull.ErrUserLimit):
		return c.atLimit(problemf(kindRefused, "%v", err))
	}
	return err
}

func receiveJobs(c *call) (any, error) {
	var body receiveBody
	if err := c.readPullBody(&body); err != nil {
		return nil, err
	}
	if err := c.checkWorkerKind(body.Runs, len(body.Complete) > 0); err != nil {
		return nil, err
	}
	r := &pull.Request{Caller: c.worker(), Max: 1}
	if body.Max != nil {
		r.Max = *body.Max
		if r.Max < 1 || r.Max > pull.JobsMax {
			return nil, invalidf("max is %d; want 1 to %d", r.Max, pull.JobsMax)
		}
	}
	if body.Wait != nil {
		r.Wait = min(time.Duration(*body.Wait), waitMax)
	}
	receipts := pull.ReceiptsOf(c.group())
	completed, err := parseReceipts(receipts, body.Complete, pull.Settlement{Type: ledger.Accept})
	if err != nil {
		return nil, err
	}
	r.Settle = completed.valid
	if err := c.pace(r); err != nil {
		return nil, err
	}
	// The server's write timeout began with the request. A test's recorder has no deadlines.
	_ = http.NewResponseController(c.writer).SetWriteDeadline(time.Time{})
	d, err := c.Workers.Receive(c.ctx, c.group(), r)
	deadline := clock.Real().Now().Add(sendTimeout) // The kernel knows no other clock.
	_ = http.NewResponseController(c.writer).SetWriteDeadline(deadline)
	if err != nil {
		return nil, c.pullProblem(err)
	}
	out := &delivery{d: d, request: c.request.Context()}
	out.Jobs, out.LockMs = make([]ReceivedJob, len(d.Jobs)), d.Lock.Milliseconds()
	out.TimeoutMs = d.TimeLimit.Milliseconds()
	if body.Complete != nil {
		out.Results = completed.merge(d.Settled)
	}
	for i := range d.Jobs {
		out.Jobs[i] = receivedJobOf(&d.Jobs[i], receipts)
		out.Jobs[i].Parent = parentOf(&d.Jobs[i])
	}
	c.addRuns(&out.Received, d.Jobs)
	return out, nil
}

// pace subjects a poll to the caller's login and fetch quota. It refuses a poll that cannot wait
// for the quota. Its completions still take effect, because their locks could expire meanwhile.
func (c *call) pace(r *pull.Request) error {
	r.IsRevoked, r.Charge = c.hasLoginEnded, c.chargeFetched
	if c.FetchBurst != nil {
		r.Burst = func() int { return c.FetchBurst(r.Principal, quotaClientID) }
	}
	wait := c.chargeFetched(0)
	if wait <= r.Wait {
		return nil
	}
	if _, err := c.Workers.Settle(c.group(), &r.Caller, r.Settle); err != nil {
		return c.pullProblem(err)
	}
	return c.throttled(metadata.QuotaFetched, wait)
}

// delivery is a response whose jobs are put back if it cannot be sent.
type delivery struct {
	Received
	d       *pull.Delivery
	request context.Context // ends when the client disconnects
}

func (d *delivery) write(w http.ResponseWriter) {
	isSent := d.request.Err() == nil
	if isSent {
		encodeReceived(d.Received).write(w)
		isSent = http.NewResponseController(w).Flush() == nil
	} else { // A client that has only closed its sending side can still read this.
		writeProblem(w, problemf(kindTimedOut, "the client has closed the connection"))
	}
	d.d.Finish(isSent)
}
