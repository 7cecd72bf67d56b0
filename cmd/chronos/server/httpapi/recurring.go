package httpapi

import (
	"cmp"
	"errors"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/ingest"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file pauses, resumes and triggers one recurring record, which a request names by its
// position or by its schedule ID.

// lookupsMax bounds how often a command follows a schedule ID to a record that has replaced the
// previous one.
const lookupsMax = 3

// These are values of CommandResponse.Reason.
const (
	reasonUnknownID   = "the topic has no pending record with this schedule ID"
	reasonTopicPaused = "the deliveries of the topic are paused; resume the topic first"
)

// recurringCommand is an operation on one recurring record. name describes it in the audit log.
type recurringCommand struct {
	name string
	run  func(*call, recordRef) (CommandResponse, error)
}

var (
	pauseRecord  = recurringCommand{"record paused", executing(pending.PauseRecord)}
	resumeRecord = recurringCommand{"record resumed", executing(pending.ResumeRecord)}
	triggerRun   = recurringCommand{"extra run triggered", (*call).trigger}
)

// recordIDBody is the body of a command by schedule ID.
type recordIDBody struct {
	Topic    string  `json:"topic"`
	ID       *string `json:"id"`
	IDBase64 *string `json:"id_base64"`
}

func onRecordID(c *call) error {
	var body recordIDBody
	return c.checkRecordID(&body, &body)
}

func onTriggeredID(c *call) error {
	var body struct {
		recordIDBody
		IdempotencyKey *string `json:"idempotency_key"`
	}
	if err := c.checkRecordID(&body, &body.recordIDBody); err != nil || body.IdempotencyKey == nil {
		return err
	}
	c.idempotencyKey = *body.IdempotencyKey
	if c.idempotencyKey == "" {
		return invalidf("idempotency_key is empty; give it a value, or leave it out")
	}
	return nil
}

// checkRecordID reads the body into whole, of which body is a part, and copies that to c.bulk.
func (c *call) checkRecordID(whole any, body *recordIDBody) error {
	if err := readBody(c.request, whole); err != nil {
		return err
	}
	if body.Topic == "" || body.ID == nil && body.IDBase64 == nil {
		return invalidf("topic and id are required")
	}
	c.bulk.filterBody = filterBody{Topic: body.Topic, ID: body.ID, IDBase64: body.IDBase64}
	return c.require(acl.OfTopic(body.Topic), changesRecords...)
}

// byPosition is the handler for the record that the request path identifies.
func (m recurringCommand) byPosition(c *call) (any, error) {
	at, err := c.recordRef()
	if err != nil {
		return nil, err
	}
	return m.runAudited(c, at)
}

// byID is the handler for the record with the schedule ID in c.bulk.
func (m recurringCommand) byID(c *call) (any, error) {
	f, err := c.bulk.filter()
	if err != nil {
		return nil, err
	}
	f.ForCommand = true
	var tried recordRef
	var response CommandResponse
	for range lookupsMax {
		page, err := c.Schedules.ListPending(c.ctx, f)
		if err != nil {
			return nil, err
		}
		if len(page.Records) == 0 {
			if err := Offline(page.Offline).Refusal(); err != nil {
				return nil, err
			}
			c.audit(m.name, zap.String("topic", f.Topic), zap.Bool("done", false))
			return CommandResponse{Reason: reasonUnknownID, Note: c.noteOnRecord(&f)}, nil
		}
		// Two partitions have the ID until a replacement has been propagated.
		r := slices.MaxFunc(page.Records, func(a, b pending.Record) int {
			return cmp.Compare(a.Appended, b.Appended)
		})
		at := recordRef{r.Topic, r.Partition, r.Position}
		if at == tried {
			break
		}
		if response, err = m.runAudited(c, at); err != nil || response.Done {
			return response, err
		}
		tried = at
	}
	return response, nil
}

func (m recurringCommand) runAudited(c *call, at recordRef) (CommandResponse, error) {
	response, err := m.run(c, at)
	if err == nil {
		c.audit(m.name, zap.String("topic", at.topic), zap.Int32("partition", at.partition),
			zap.Stringer("position", at.position), zap.Bool("done", response.Done))
	}
	return response, err
}

// executing returns the run function of a pause or a resume.
func executing(op pending.Op) func(*call, recordRef) (CommandResponse, error) {
	return func(c *call, at recordRef) (CommandResponse, error) {
		result, err := c.Schedules.Execute(c.ctx, pending.Command{
			Op: op, Topic: at.topic, Partition: at.partition, Position: at.position,
		})
		response := CommandResponse{Done: result.Done, Reason: result.Reason}
		if result.Done && op == pending.ResumeRecord {
			// The resume has succeeded even if its next run cannot be read.
			if r, err := c.Schedules.GetPending(at.topic, at.partition, at.position); err == nil {
				response.DueMs = r.Due
			}
		}
		return response, err
	}
}

// trigger produces an extra run, which counts toward the caller's quota. A paused topic refuses
// it, because a cancellation by schedule ID would not reach the run while it waits.
func (c *call) trigger(at recordRef) (response CommandResponse, _ error) {
	key, err := ingest.RequestKey(c.request.Header.Values("Idempotency-Key"))
	if err != nil {
		return response, err
	}
	job, err := c.Schedules.GetPending(at.topic, at.partition, at.position)
	switch {
	case errors.Is(err, pending.ErrNotPending):
		return CommandResponse{Reason: pending.ReasonNotPending + historyAdvice}, nil
	case err != nil:
		return response, err
	case !job.Recurs():
		return CommandResponse{Reason: pending.ReasonNotRecurring}, nil
	case job.IsTopicPaused:
		return CommandResponse{Reason: reasonTopicPaused}, nil
	}
	c.chargeProduced(int(job.Bytes))
	request := ingest.ExtraRun(&job, cmp.Or(c.idempotencyKey, key))
	request.Sender = staging.Owner{Principal: c.caller.Principal, ClientID: quotaClientID}
	result, err := c.Records.Produce(c.ctx, request)
	if err != nil {
		return response, err
	}
	receipt := result.Receipts[0]
	if errors.Is(receipt.Err, partition.ErrOriginalEnded) {
		return CommandResponse{Reason: pending.ReasonNotPending + historyAdvice}, nil
	}
	if errors.Is(receipt.Err, ingest.ErrUnavailable) {
		return response, problemf(kindUnavailable, "%v; the extra run may or may not be delivered, so "+
			"only an idempotency key makes a retry safe", receipt.Err)
	}
	return CommandResponse{Done: true, Duplicate: receipt.Kind == staging.FateDuplicate}, receipt.Err
}
