package httpapi

import (
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// CommandResponse is the result of a command on one pending record.
type CommandResponse struct {
	Done   bool         `json:"done"`
	Reason string       `json:"reason,omitempty"` // why Done is false, such as "delivered already"
	DueMs  timer.UnixMs `json:"due_ms,omitempty"` // new due time after a successful move or resume
	// Duplicate is set if an extra run was dropped, because the topic has its idempotency key.
	Duplicate bool `json:"duplicate,omitempty"`
	// Note has the state of a schedule ID that has no pending record, if that is known.
	Note     string   `json:"note,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// TopicResponse reports whether a topic's deliveries are paused.
type TopicResponse struct {
	Topic  string `json:"topic"`
	Paused bool   `json:"paused"`
}

// dueBody specifies a new due time, either absolute (Due) or relative to now (In).
type dueBody struct {
	Due *timestamp `json:"due"`
	In  *string    `json:"in"`
}

// due validates b and returns the absolute due time.
func (b dueBody) due(clock replication.ClockState) (timer.UnixMs, error) {
	switch {
	case (b.Due == nil) == (b.In == nil):
		return 0, invalidf("give exactly one of due (a time) and in (a duration from now)")
	case b.Due != nil:
		return timer.UnixMs(*b.Due), nil
	}
	d, err := timetext.ParseDueDelay(*b.In)
	if err != nil {
		return 0, invalidf("in: %v", err)
	}
	if clock.Jump != 0 && d > 0 {
		// A move stores an absolute time. If the clock jump were accepted later, the record would be
		// delivered early by the size of the jump.
		return 0, invalidf("in: a relative time cannot be used while the server's clock is untrusted; " +
			"give an absolute time, correct the clock, or run: chronos clock accept")
	}
	return clock.Server.Add(d), nil
}

func cancelSchedule(c *call) (any, error) { return c.runCommand(pending.Cancel, 0) }

func deliverNow(c *call) (any, error) { return c.runCommand(pending.Now, 0) }

func moveSchedule(c *call, body dueBody) (any, error) {
	due, err := body.due(c.Schedules.ClockState())
	if err != nil {
		return nil, err
	}
	return c.runCommand(pending.Move, due)
}

// now returns the time that the server uses for scheduling.
func (c *call) now() timer.UnixMs { return c.Schedules.ClockState().Server }

// opNames describes each command in log messages.
var opNames = map[pending.Op]string{
	pending.Cancel: "cancelled",
	pending.Move:   "moved",
	pending.Now:    "to be delivered now",
}

func (c *call) deliversNow(op pending.Op, due timer.UnixMs) bool {
	return op == pending.Now || op == pending.Move && due <= c.now()
}

const usedRunWarning = "this uses up the next run of a recurring record; for an extra run, use " +
	"chronos schedule trigger or POST /v1/schedules/trigger"

// usedRunWarnings returns the warnings for records that a command delivers now.
func usedRunWarnings(records ...pending.Record) []string {
	if !slices.ContainsFunc(records, func(r pending.Record) bool { return r.Recurs() }) {
		return nil
	}
	return []string{usedRunWarning}
}

// admitEarlierRuns treats each run that a move to due brings forward like an extra run: it is
// refused over the caller's produce quota, and is otherwise charged. Each such run lets the next
// one follow, so moves could write a recurring record at any rate. A one-off record is paid for.
func (c *call) admitEarlierRuns(due timer.UnixMs, records ...pending.Record) error {
	due = max(due, c.now())
	runs, bytes := 0, 0
	for i := range records {
		if r := &records[i]; r.Recurs() && !r.Paused && due < r.Due {
			runs, bytes = runs+1, bytes+int(r.Bytes)
		}
	}
	if runs == 0 {
		return nil
	}
	if err := c.checkProduceQuota(); err != nil {
		return err
	}
	c.chargeProduced(bytes)
	return nil
}

// runCommand applies a command to the record that the request path identifies.
func (c *call) runCommand(op pending.Op, due timer.UnixMs) (any, error) {
	at, err := c.recordRef()
	if err != nil {
		return nil, err
	}
	var warnings []string
	var r pending.Record
	if op != pending.Cancel {
		r, _ = c.Schedules.GetPending(at.topic, at.partition, at.position) // Execute reports an error.
		if err := c.admitEarlierRuns(due, r); err != nil {
			return nil, err
		}
		if c.deliversNow(op, due) {
			warnings = usedRunWarnings(r)
		}
	}
	result, err := c.Schedules.Execute(c.ctx, pending.Command{
		Op: op, Topic: at.topic, Partition: at.partition, Position: at.position, Due: due,
	})
	if err != nil {
		return nil, err
	}
	outcome := "left unchanged"
	if result.Done {
		outcome = opNames[op]
	}
	c.audit("record "+outcome, zap.String("topic", at.topic),
		zap.Int32("partition", at.partition), zap.Stringer("position", at.position),
		zap.Bool("done", result.Done))
	if result.Reason == pending.ReasonNotPending {
		result.Reason += historyAdvice
	}
	switch {
	case result.Done:
		return CommandResponse{Done: true, DueMs: due, Warnings: warnings}, nil
	case result.IsRefused:
		return nil, refusedMove(result.Reason)
	case op == pending.Move && !c.deliversNow(op, due):
		return nil, problemf(kindRefused, "the record was not moved: %s. %s", result.Reason, addAgain)
	}
	return CommandResponse{Reason: result.Reason}, nil
}

func refusedMove(reason string) error {
	return problemf(kindRefused, "the record keeps its time: %s", reason)
}

func pauseTopic(c *call) (any, error) { return c.pause(true) }

func resumeTopic(c *call) (any, error) { return c.pause(false) }

func (c *call) pause(pause bool) (any, error) {
	topic := c.request.PathValue("topic")
	if err := c.Schedules.PauseTopic(c.ctx, topic, pause); err != nil {
		return nil, err
	}
	c.audit("deliveries paused or resumed", zap.String("topic", topic), zap.Bool("paused", pause))
	return TopicResponse{Topic: topic, Paused: pause}, nil
}
