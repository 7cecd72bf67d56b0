package simulation

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/schedulemodel"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// scheduleOps are the operations of the planner workload.
var scheduleOps = []op[*planner]{
	{"put", 260, (*planner).putSome},
	{"plain", 50, (*planner).putPlain},
	{"until acked", 30, (*planner).putUntilAcked},
	{"once", 60, (*planner).putOnce},
	{"duplicate", 15, (*planner).putDuplicate},
	{"forward", 20, (*planner).forward},
	{"commit", 90, func(p *planner) {
		if p.commit() {
			for _, model := range p.models {
				model.Committed(p.moment())
			}
		}
	}},
	{"deliver", 110, (*planner).deliver},
	{"idle", 80, (*planner).idle},
	{"advance", 130, (*planner).passTime},
	{"jump", 12, (*planner).jump},
	{"step back", 8, func(p *planner) {
		ms := 1 + p.rng.IntN([]int{20, 900, 5000, 30_000}[p.rng.IntN(4)])
		p.saveClock()
		p.stepBack(ms)
		p.stepped()
	}},
	{"command", 70, (*planner).commandOne},
	{"pause", 10, (*planner).pause},
	{"retain", 14, (*planner).retainByTime},
	{"delete records", 8, (*planner).deleteRecords},
	{"compact", 10, func(p *planner) {
		p.removeRecords("compact", func() error {
			p.m.CompactAll()
			return nil
		})
	}},
	{"clean staging", 20, func(p *planner) {
		if p.commit() {
			p.cleanStaging()
		}
	}},
	{"checkpoint", 8, (*planner).checkpoint},
	{"flush index", 8, (*planner).flushIndex},
	{"full", 6, (*planner).fillDisk},
	{"kill", 18, func(p *planner) { p.killWithin(60) }},
	{"die", 8, (*planner).killNow},
	{"restart", 5, (*planner).restart},
	{"recreate", 2, (*planner).recreate},
	{"compare", 2, func(p *planner) {
		if !p.killing && !p.diskFailed() {
			p.compareIndex()
		}
	}},
}

// putSome sends a batch with scheduled records.
func (p *planner) putSome() {
	if p.isOff() {
		p.putOnce() // The models assume a correct clock.
		return
	}
	i := int32(p.rng.IntN(partitionCount))
	w := p.writers[i][p.rng.IntN(len(p.writers[i]))]
	flying := 0
	for _, u := range p.unacked[i] {
		if u.writer == w {
			flying++
		}
	}
	if flying >= inFlight {
		return
	}
	u := &put{b: &schedulemodel.Batch{Sender: w}, writer: w}
	for range 1 + p.rng.IntN(5) {
		u.b.Records = append(u.b.Records, p.someRecord(i))
	}
	if first := u.b.Records[0]; first.Plain && w.id < 0 {
		first.Plain, first.HasDelay = false, true // one record of the batch must have a control header
	}
	if w.id < 0 {
		p.avoidBlockingSplit(u.b.Records)
		p.values++
		u.sentinel = fmt.Sprint("proof-", p.values)
		far := &schedulemodel.Record{
			Value: u.sentinel, Key: "proof", CreatedMs: p.now(), DueMs: p.now() + sentinelDelayMs, ID: u.sentinel,
		}
		u.b.Records = append(u.b.Records, far)
	}
	u.raw = p.encode(w, u.b.Records)
	var err error
	survived := p.act(fmt.Sprintf("put %s", describe(u.b.Records)), func() error {
		p.unacked[i] = append(p.unacked[i], u)
		err = p.offerSchedule(i, u)
		// The staged part of a split batch may already be stored, so the producer must retry.
		for tries := 0; tries < sendTriesMax && w.id >= 0 && !p.killing &&
			errors.Is(err, partition.ErrStorage); tries++ {
			err = p.offerSchedule(i, u)
		}
		if err != nil && !p.diskFailed() {
			return err
		}
		return nil
	})
	if !survived { // An idempotent producer has retried after the restart.
		if w.id >= 0 {
			w.seq = u.raw.LastSequence() + 1
		}
		return
	}
	if err != nil {
		if !errors.Is(err, partition.ErrStorage) {
			p.fail(err)
		}
		p.logf("it is refused: %v", err)
		p.totals[fullDisks]++
		if w.id < 0 { // The staged part may be stored. A restart reveals whether it is.
			p.noError(p.recordAppend(i, u, p.moment()))
			p.restart()
			return
		}
		p.unacked[i] = p.unacked[i][:len(p.unacked[i])-1]
		return
	}
	if w.id >= 0 {
		w.seq = u.raw.LastSequence() + 1
	}
}

// describe formats records for the failure report.
func describe(records []*schedulemodel.Record) string {
	text := ""
	for _, r := range records {
		text += fmt.Sprintf("[%.8s due %d+%d every %d cron %q count %d until %d expire %d id %q cancel %q message %q] ",
			r.Value,
			r.DueMs-startMs, r.DelayMs, r.EveryMs, r.Cron, r.Count, r.UntilMs, r.ExpireMs-startMs, r.ID, r.Cancel,
			r.MessageID)
	}
	return text
}

var scheduleCrons = []string{
	"*/5 * * * * *", "*/30 * * * * *", "* * * * *", "10,40 * * * * *", "*/2 * * * *", "15 0 */2 * * *",
}

// someRecord returns a random record with a unique value.
func (p *planner) someRecord(i int32) *schedulemodel.Record {
	p.values++
	r := &schedulemodel.Record{
		Value: fmt.Sprint("v", p.values, " ", strings.Repeat(".", p.rng.IntN(1500))),
		Key:   strconv.Itoa(p.rng.IntN(8)), CreatedMs: p.now() - int64(p.rng.IntN(50)),
	}
	if p.rng.IntN(5) == 0 {
		r.MessageID = fmt.Sprint("m", p.rng.IntN(40), " of ", i)
	}
	if p.rng.IntN(4) == 0 {
		r.Headers = append(r.Headers, schedulemodel.Header{Key: "trace", Value: "x"})
	}
	switch k := p.rng.IntN(100); {
	case k < 8, k >= 70:
		r.Plain, r.MessageID = true, "" // The model cannot tell when a plain part's ID takes effect.
		return r
	case k < 18:
		r.Cancel = p.someID(i)
		return r
	}
	if p.rng.IntN(2) == 0 {
		r.ID = p.someID(i)
	}
	wait := int64(p.rng.IntN([]int{50, 500, 5000, 60_000, 3_000_000}[p.rng.IntN(5)]))
	r.DueMs = p.now() + wait
	if p.rng.IntN(8) == 0 {
		r.DueMs = p.now() - wait
	}
	switch k := p.rng.IntN(100); {
	case k < 12:
		r.EveryMs = 100 + int64(p.rng.IntN(20_000))
	case k < 22:
		r.DueMs, r.Cron = 0, scheduleCrons[p.rng.IntN(len(scheduleCrons))]
		r.Zone = []string{"", "Europe/Berlin", "Asia/Kathmandu"}[p.rng.IntN(3)]
	case k < 40:
		r.DueMs, r.HasDelay, r.DelayMs = 0, true, wait
		return r
	case k < 55:
		r.ExpireMs = r.DueMs + 1 + int64(p.rng.IntN(3000))
	}
	if r.EveryMs > 0 || r.Cron != "" {
		if p.rng.IntN(4) > 0 {
			r.Count = 1 + int32(p.rng.IntN(4))
		} else if r.EveryMs > 0 {
			r.UntilMs = r.DueMs + r.EveryMs*int64(p.rng.IntN(4))
		}
	}
	if r.Cron != "" && r.ID != "" && p.values%2 == 0 { // One job is declared again and again.
		r.ID, r.Cron, r.Zone, r.Count = fmt.Sprint("job of ", i), scheduleCrons[0], "", 4
	}
	return r
}

// someID returns a schedule ID that only partition i uses, because each model covers one partition.
func (p *planner) someID(i int32) string { return fmt.Sprint("id", p.rng.IntN(6), " of ", i) }

// encode makes a batch of records as a client does.
func (p *planner) encode(w *writer, records []*schedulemodel.Record) batch.Batch {
	var fields []batch.RecordFields
	for _, r := range records {
		f := batch.RecordFields{
			TimestampMs: clock.UnixMs(r.CreatedMs), Key: []byte(r.Key), Value: []byte(r.Value),
		}
		add := func(key, value string) {
			f.Headers = append(f.Headers, batch.Header{Key: key, Value: []byte(value)})
		}
		for _, h := range r.Headers {
			add(h.Key, h.Value)
		}
		number := func(key string, n int64) {
			if n != 0 {
				add(key, strconv.FormatInt(n, 10))
			}
		}
		text := func(key, s string) {
			if s != "" {
				add(key, s)
			}
		}
		number("chronos-schedule-ts", r.DueMs)
		if r.HasDelay {
			add("chronos-schedule-delay", strconv.FormatInt(r.DelayMs, 10))
		}
		number("chronos-schedule-every", r.EveryMs)
		text("chronos-schedule-cron", r.Cron)
		text("chronos-schedule-tz", r.Zone)
		number("chronos-schedule-count", int64(r.Count))
		number("chronos-schedule-until", r.UntilMs)
		number("chronos-schedule-expire-ts", r.ExpireMs)
		text("chronos-schedule-id", r.ID)
		text("chronos-schedule-cancel", r.Cancel)
		text("chronos-message-id", r.MessageID)
		fields = append(fields, f)
	}
	return p.build(w.id, w.seq, fields)
}

// putPlain sends a plain record without a producer ID.
func (p *planner) putPlain() {
	i := int32(p.rng.IntN(partitionCount))
	p.values++
	value := fmt.Sprint("plain", p.values)
	w := &writer{id: -1, origin: partition.NewOrigin()}
	raw := p.encode(w, []*schedulemodel.Record{{Value: value, Key: strconv.Itoa(p.rng.IntN(8)), CreatedMs: p.now()}})
	p.plain[i][value] = -1
	p.act("plain "+value, func() error {
		_, err := p.partition(i).Append(context.Background(), raw, partition.AppendOptions{Origin: w.origin})
		if p.diskFailed() {
			return nil
		}
		return err
	})
}

// idle runs the node until idle, and compares the pending records with the models.
func (p *planner) idle() {
	if !p.runUntilIdle() {
		return
	}
	if now := p.disk.Stats().Injected; now != p.errorsSeen {
		p.errorsSeen, p.fullTill = now, p.clock.Elapsed()+10*time.Second
	}
	if p.clock.Elapsed() < p.fullTill {
		return // a delivery may wait for space
	}
	if err := p.once.Idle(p.moment()); err != nil {
		p.fail(err)
	}
	for i, model := range p.models {
		if err := model.Idle(p.moment()); err != nil {
			p.disk.Clear()
			found, _, listErr := pending.List(context.Background(), p.m, pending.Filter{
				Topic: scheduleTopic, Partition: int32(i), Limit: 20,
			})
			p.fail(fmt.Errorf("partition %d: %w; listed are %+v (%w)", i, err, found, listErr))
		}
	}
	counts, err := pending.CountByPartition(context.Background(), p.m, scheduleTopic)
	if err != nil {
		p.act("count", func() error { return err })
		return
	}
	for _, c := range counts {
		if p.partition(c.Partition).IsRecovering() {
			continue // Its count may be out of date until its first step.
		}
		least, most := p.models[c.Partition].Pending()
		leastOnce, mostOnce := p.once.Pending(c.Partition)
		least, most = least+leastOnce, most+mostOnce
		if c.Pending < least || c.Pending > most {
			found, _, err := pending.List(context.Background(), p.m, pending.Filter{
				Topic: scheduleTopic, Partition: c.Partition, Limit: 100,
			})
			listed := ""
			for _, one := range found {
				listed += fmt.Sprintf("%v due %d id %q; ", one.Position, one.Due, one.ID)
			}
			p.fail(fmt.Errorf("%w: %d in partition %d, want %d to %d: %s; listed are %s (%w)", schedulemodel.ErrCount,
				c.Pending, c.Partition, least, most, p.models[c.Partition].Unsettled(), listed, errors.Join(err)))
		}
		p.totals[countsCompared]++
	}
}

// passTime advances the clock by a random duration, or to the next due time.
func (p *planner) passTime() {
	ms := 1 + p.rng.IntN([]int{5, 200, 3000, 60_000}[p.rng.IntN(4)])
	if p.rng.IntN(3) == 0 {
		if m := p.m.Metrics(); m.HasNextDue {
			if ahead := int64(m.NextDue) - p.now() - int64(p.rng.IntN(2)); ahead > 0 && ahead < 4_000_000 {
				ms = int(ahead)
			}
		}
	}
	p.advance(ms)
}

// commandOne sends an operator's command for a random pending record.
func (p *planner) commandOne() {
	if p.isOff() {
		return // The models assume a correct clock.
	}
	i := int32(p.rng.IntN(partitionCount))
	found, _, err := pending.List(context.Background(), p.m, pending.Filter{
		Topic: scheduleTopic, Partition: i, Limit: 1 + p.rng.IntN(12),
	})
	p.must(err)
	if len(found) == 0 {
		return
	}
	one := found[p.rng.IntN(len(found))]
	whole, err := pending.Get(p.m, scheduleTopic, i, one.Position)
	p.must(err)
	if p.once.Has(string(whole.Value)) {
		return
	}
	r, err := p.models[i].Find(string(whole.Value), int64(one.Due))
	p.noError(err)
	if r.Key == "proof" {
		return
	}
	verb := []pending.Op{
		pending.Cancel, pending.Move, pending.Now,
	}[p.rng.IntN(3)]
	due := p.now()
	if verb == pending.Move {
		due += int64(p.rng.IntN(20_000)) - 1000
	}
	p.sendCommand(i, r, verb, one.Position, int64(one.Due), due)
}

// sendCommand retries an operator's command until it gets a response.
func (p *planner) sendCommand(
	i int32, r *schedulemodel.Record, verb pending.Op, at entry.Position, listed, due int64,
) {
	end := p.models[i].End()
	for tries := 0; ; tries++ {
		due = max(due, p.now()) // later than before if there was an outage
		unchanged := listed == due || verb == pending.Now && listed <= p.now()
		if verb != pending.Cancel {
			r.MoveRequested(int32(at.Occurrence), due)
		}
		var result pending.Result
		topic := p.topic
		survived := p.act(fmt.Sprintf("command %d for %.8s at %v to %d", verb, r.Value, at, due-startMs), func() (err error) {
			result, err = pending.Execute(context.Background(), p.m, pending.Command{
				Op: verb, Topic: scheduleTopic, Partition: i, Position: at, Due: timer.UnixMs(due),
			})
			if p.isFull(err) {
				result.Reason, err = "full", nil
			}
			return err
		})
		if !survived {
			end = min(end, p.models[i].End())
			if p.topic != topic {
				return
			}
			continue
		}
		p.logf("response %+v", result)
		p.recordResult(i, r, verb, at, due, end, result, tries > 0, unchanged)
		return
	}
}

// recordResult applies the result of a command to the model.
func (p *planner) recordResult(i int32, r *schedulemodel.Record, verb pending.Op, at entry.Position, due, end int64,
	result pending.Result, lost, unchanged bool,
) {
	occurrence := int32(at.Occurrence)
	if lost && verb != pending.Cancel {
		r.MoveTooLate() // The first attempt may have been too late.
	}
	switch {
	case result.Reason == "full":
	case result.IsRefused:
		if r.ExpireMs == 0 || max(due, p.now()) < r.ExpireMs {
			p.noError(fmt.Errorf("a move to %d is refused, and the record expires at %d", due, r.ExpireMs))
		}
		if lost { // The first attempt was earlier, and may have succeeded.
			r.PerhapsMoved(occurrence, p.moment())
		}
	case result.Done && verb != pending.Cancel && r.ExpireMs != 0 && due >= r.ExpireMs:
		p.noError(fmt.Errorf("a record that expires at %d was moved to %d", r.ExpireMs, due))
	case result.Done && verb == pending.Cancel:
		p.models[i].Cancelled(r, end)
		p.totals[operatorCommands]++
	case result.Done && verb != pending.Cancel && unchanged:
		// The record already has that due time, or is overdue. If a response was lost, the first attempt
		// may still have moved it.
		if lost {
			r.PerhapsMoved(occurrence, p.moment())
		}
	case result.Done && lost && verb == pending.Now: // An overdue record keeps its due time.
		r.MovedBefore(occurrence, p.moment())
		p.totals[operatorCommands]++
	case result.Done:
		r.Moved(occurrence, due, p.moment())
		p.totals[operatorCommands]++
	case result.Reason == "its delivery had already started":
		if verb == pending.Cancel {
			r.CancelTooLate()
		} else {
			r.MoveTooLate()
		}
	default:
		p.noError(p.models[i].NotPending(r, occurrence, verb == pending.Cancel, lost))
	}
}

// pause pauses or resumes deliveries.
func (p *planner) pause() { p.setPause(!p.paused) }

func (p *planner) setPause(to bool) {
	for {
		if to {
			p.totals[pauses]++
		}
		was := p.paused
		p.paused, p.pausing = false, true // Either state is possible until the response.
		full := false
		survived := p.act(fmt.Sprintf("pause %v", to), func() error {
			err := p.pauseTopic(context.Background(), scheduleTopic, to)
			full = p.isFull(err)
			if full {
				return nil
			}
			return err
		})
		if survived && !full {
			p.paused, p.pausing = to, false
			return
		}
		if survived && full {
			p.logf("there is no space for it; it was %v", was)
			p.clock.Advance(time.Second)
		}
	}
}

// removeRecords commits and reads all records, and then runs f, which removes records from the
// partition logs.
func (p *planner) removeRecords(name string, f func() error) {
	if p.commit() {
		p.act(name, func() error {
			p.isRemoving = true
			defer func() { p.isRemoving = false }()
			err := f()
			if p.diskFailed() {
				return nil
			}
			return err
		})
	}
}

func (p *planner) deleteRecords() {
	i := int32(p.rng.IntN(partitionCount))
	p.removeRecords("delete records", func() error {
		part := p.partition(i)
		start, hw := part.LogStart(), part.HighWatermark()
		to := start + batch.Offset(p.rng.Int64N(int64(hw-start)+1))
		_, err := part.DeleteRecords(context.Background(), to)
		if errors.Is(err, partition.ErrNotSettled) {
			return nil
		}
		return err
	})
}

// recreate deletes and recreates the topic. No pending record may survive.
func (p *planner) recreate() {
	if p.quiet || p.killing || p.cluster != nil {
		return
	}
	if p.act("delete the topic", func() error {
		err := p.m.DeleteTopic(p.topic)
		if err == nil {
			err = p.createTopic()
		}
		return err
	}) {
		p.totals[recreations]++
	}
}
