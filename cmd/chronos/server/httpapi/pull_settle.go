package httpapi

import (
	"errors"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
)

// This file has the routes with which an HTTP worker completes, fails, extends and defers its jobs.

// The values of Settled.Result.
const (
	resultDone         = "done"
	resultRepeated     = "repeated"
	resultFinished     = "finished"
	resultLost         = "lost"
	resultInvalid      = "invalid"
	resultForeign      = "foreign"
	resultNotRenewable = "not_renewable"
)

// Settled is the result for one receipt.
type Settled struct {
	Result string `json:"result"`
	// Only the extension of a lock has these fields. A list has LockMs once.
	Cancelled *bool `json:"cancelled,omitempty"`
	LockMs    int64 `json:"lock_ms,omitempty"`
}

// SettledList is the response to a list of receipts.
type SettledList struct {
	Results []Settled `json:"results"`
	LockMs  int64     `json:"lock_ms,omitempty"`
}

// receiptList is the receipts of one request.
type receiptList struct {
	valid   []pull.Settlement
	results []Settled // set at first only for the receipts that are not valid
}

// parseReceipts returns a copy of action for each valid receipt.
func parseReceipts(
	receipts pull.Receipts, texts []string, action pull.Settlement,
) (l receiptList, err error) {
	if len(texts) > pull.JobsMax {
		return l, invalidf("the request has %d receipts; send at most %d", len(texts), pull.JobsMax)
	}
	l.results = make([]Settled, len(texts))
	for i, text := range texts {
		action.Receipt, err = receipts.Parse(text)
		switch {
		case errors.Is(err, pull.ErrForeignReceipt):
			l.results[i].Result = resultForeign
		case err != nil:
			l.results[i].Result = resultInvalid
		default:
			l.valid = append(l.valid, action)
		}
	}
	return l, nil
}

// merge returns the results of all receipts, given those of the valid ones.
func (l receiptList) merge(s pull.Settled) []Settled {
	next := 0
	for i := range l.results {
		if l.results[i].Result == "" {
			l.results[i], next = settledOf(s.Results[next], l.valid[next].Type), next+1
		}
	}
	return l.results
}

func settledOf(result dispatch.Settled, t ledger.AckType) Settled {
	isApplied := result == dispatch.Applied || result == dispatch.LastAttempt
	switch {
	case isApplied && t == ledger.Renew:
		return Settled{Result: resultDone, Cancelled: new(result == dispatch.LastAttempt)}
	case isApplied:
		return Settled{Result: resultDone}
	case result == dispatch.Repeated:
		return Settled{Result: resultRepeated}
	case result == dispatch.Finished && t != ledger.Renew:
		return Settled{Result: resultFinished}
	case result == dispatch.NoRenewal:
		return Settled{Result: resultNotRenewable}
	}
	return Settled{Result: resultLost}
}

// problem returns the error for a single receipt, or nil if it has succeeded.
func (s Settled) problem() error {
	switch s.Result {
	case resultInvalid:
		return problemf(kindInvalidReceipt, "%v", pull.ErrInvalidReceipt)
	case resultForeign:
		return problemf(kindForeignReceipt, "%v", pull.ErrForeignReceipt)
	case resultLost:
		return problemf(kindLockLost, "this attempt is over, because its lock has expired, it was "+
			"settled in another way, or it has passed the queue's timeout; nothing was changed. Extend "+
			"the lock of a long job in time")
	case resultNotRenewable:
		return problemf(kindRefused,
			"the group's locks cannot be extended; set its config share.renew.acknowledge.enable")
	}
	return nil
}

// receiptsBody names the jobs of a settlement.
type receiptsBody struct {
	Receipt  *string  `json:"receipt"`
	Receipts []string `json:"receipts"` // alone, it gets empty results
}

type failBody struct {
	receiptsBody
	Reason  string `json:"reason"`
	RetryIn *span  `json:"retry_in"`
	Final   bool   `json:"final"`
}

type deferBody struct {
	receiptsBody
	In *span `json:"in"`
}

func completeJobs(c *call) (any, error) {
	if c.isWorkflowQueue() {
		return nil, errCompletesRun
	}
	return c.settlePlainly(ledger.Accept)
}

func extendJobs(c *call) (any, error) { return c.settlePlainly(ledger.Renew) }

func (c *call) settlePlainly(t ledger.AckType) (any, error) {
	var body receiptsBody
	if err := c.readPullBody(&body); err != nil {
		return nil, err
	}
	return c.settle(&body, pull.Settlement{Type: t})
}

func failJobs(c *call) (any, error) {
	var body failBody
	if err := c.readPullBody(&body); err != nil {
		return nil, err
	}
	after, err := c.retryDelay("retry_in", body.RetryIn)
	action := pull.Settlement{
		Type:    ledger.Release,
		Failure: &ledger.Failure{RetryAfter: after, ReplacesBackoff: body.RetryIn != nil},
	}
	switch {
	case err != nil:
		return nil, err
	case body.Final && after > 0:
		return nil, invalidf("a final failure is not retried; leave out retry_in or final")
	case body.Final:
		action.Type = ledger.Reject
	}
	action.Failure.Reason = ledger.CutReason(body.Reason)
	return c.settle(&body.receiptsBody, action)
}

func deferJobs(c *call) (any, error) {
	var body deferBody
	if err := c.readPullBody(&body); err != nil {
		return nil, err
	}
	after, err := c.retryDelay("in", body.In)
	if err != nil {
		return nil, err
	}
	return c.settle(&body.receiptsBody, pull.Settlement{
		Type: ledger.Release, Failure: &ledger.Failure{RetryAfter: after, IsPutOff: true},
	})
}

// retryDelay refuses a delay that it cannot honour, because a shorter one would run the job early.
func (c *call) retryDelay(field string, s *span) (time.Duration, error) {
	if s == nil {
		return 0, nil
	}
	d := time.Duration(*s)
	if d > ledger.RetryAfterMax {
		return 0, invalidf("%s is %s, and the limit is %s. The job is unchanged: send a shorter delay, "+
			"or fail it as final", field, flagvalue.SpanText(d), flagvalue.SpanText(ledger.RetryAfterMax))
	}
	return d, nil
}

// settle applies action to the jobs of a request. Like a Kafka worker's, it is not audited.
func (c *call) settle(body *receiptsBody, action pull.Settlement) (any, error) {
	texts := body.Receipts
	switch {
	case body.Receipt == nil && texts == nil, body.Receipt != nil && len(texts) > 0:
		return nil, invalidf("give either receipt or receipts")
	case body.Receipt != nil:
		texts = []string{*body.Receipt}
	}
	l, err := parseReceipts(pull.ReceiptsOf(c.group()), texts, action)
	if err != nil {
		return nil, err
	}
	settled, err := c.Workers.Settle(c.group(), new(c.worker()), l.valid)
	if err != nil {
		return nil, c.pullProblem(err)
	}
	list := SettledList{Results: l.merge(settled)}
	if action.Type == ledger.Renew {
		list.LockMs = settled.Lock.Milliseconds()
	}
	if body.Receipt == nil {
		return list, nil
	}
	one := list.Results[0]
	one.LockMs = list.LockMs
	return one, one.problem()
}
