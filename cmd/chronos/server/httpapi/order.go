package httpapi

import (
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// OrderAnswer says what became of an order about one record.
type OrderAnswer struct {
	Done   bool         `json:"done"`
	Reason string       `json:"reason,omitempty"` // why it was not done, such as: delivered already
	DueMs  timer.UnixMs `json:"due_ms,omitempty"` // of a move that was done
}

// TopicAnswer says what is in force for a topic.
type TopicAnswer struct {
	Topic  string `json:"topic"`
	Paused bool   `json:"paused"`
}

// dueBody says when a record is to be due: at a time, or in so long from now.
type dueBody struct {
	Due *moment `json:"due"`
	In  *string `json:"in"`
}

// due resolves it.
func (b dueBody) due(clock replication.ClockState) (timer.UnixMs, error) {
	switch {
	case (b.Due == nil) == (b.In == nil):
		return 0, invalidf("give one of due, a time, and in, a duration from now")
	case b.Due != nil:
		return timer.UnixMs(*b.Due), nil
	}
	d, err := batch.ParseDelay(*b.In, clock.Server)
	if err != nil {
		return 0, invalidf("in: %v", err)
	}
	if clock.Jump != 0 && d > 0 {
		// A move is stored as a time, which would come too early by the jump if the clock is accepted.
		return 0, invalidf("in: the server's clock is in doubt, so there is no now to count from;" +
			" give a time, or set the clock right, or type: chronos clock accept")
	}
	return clock.Server.Add(d), nil
}

func cancelSchedule(c *call) (any, error) { return c.order(pending.Cancel, 0) }

func deliverNow(c *call) (any, error) { return c.order(pending.Now, 0) }

func moveSchedule(c *call) (any, error) {
	var body dueBody
	if err := readBody(c.request, &body); err != nil {
		return nil, err
	}
	due, err := body.due(c.schedules.ClockState())
	if err != nil {
		return nil, err
	}
	return c.order(pending.Move, due)
}

// now is the time by which the server goes.
func (c *call) now() timer.UnixMs { return c.schedules.ClockState().Server }

// verbNames are the verbs in the log.
var verbNames = map[pending.Verb]string{
	pending.Cancel: "cancelled",
	pending.Move:   "moved",
	pending.Now:    "to be delivered now",
}

// order steers the record of the path.
func (c *call) order(verb pending.Verb, due timer.UnixMs) (any, error) {
	at, err := c.place()
	if err != nil {
		return nil, err
	}
	result, err := c.schedules.Steer(c.ctx, pending.Order{
		Verb: verb, Topic: at.topic, Partition: at.partition, Position: at.position, Due: due,
	})
	if err != nil {
		return nil, err
	}
	c.note("record "+verbNames[verb], zap.String("topic", at.topic),
		zap.Int32("partition", at.partition), zap.Stringer("position", at.position),
		zap.Bool("done", result.Done))
	answer := OrderAnswer{Done: result.Done, Reason: result.WhyNot}
	if result.Done {
		answer.DueMs = due
	}
	return answer, nil
}

func pauseTopic(c *call) (any, error) { return c.pause(true) }

func resumeTopic(c *call) (any, error) { return c.pause(false) }

func (c *call) pause(pause bool) (any, error) {
	topic := c.request.PathValue("topic")
	if err := c.schedules.PauseTopic(c.ctx, topic, pause); err != nil {
		return nil, err
	}
	c.note("deliveries paused or resumed", zap.String("topic", topic), zap.Bool("paused", pause))
	return TopicAnswer{Topic: topic, Paused: pause}, nil
}
