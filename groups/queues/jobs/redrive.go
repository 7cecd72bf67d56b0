package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/validator"
)

const (
	// RedriveMax is the maximum number of a group's dead letters that one Redrive call processes.
	RedriveMax = 10_000
	// redriveBatchBytes is the target size of the appended batches.
	redriveBatchBytes = 256 << 10
	// redriveBufferBytes limits the records that one step buffers. They can be far larger than the
	// bytes read, if the dead letters are compressed or only refer to their original records.
	redriveBufferBytes = 8 << 20
	// countBytesMax limits what a dry run without a filter reads once it has found a job to send.
	countBytesMax = 4 << 20
	// abandonedID is the ID of every claim that a failed step has left. No step releases such a claim.
	abandonedID = 1
)

// Redrive selects the dead letters to append to their source partitions again.
type Redrive struct {
	Filter
	Limit int // maximum selected dead letters to process; a dry run without a filter has none
	// Until holds the offset at which to stop in each partition of the dead-letter topic. The default
	// is the current end offset. Follow-up calls must pass the Until of the first result. Otherwise a
	// record that immediately fails again would be redriven forever.
	Until []batch.Offset
	// Cursor is the Next of the previous result. Without it, a call reads the dead letters that the
	// filter has passed over again.
	Cursor string
	// DryRun only counts the selected dead letters, in Matched. Without a filter, it computes Left.
	DryRun bool
	// AllGroups delivers the records to every share group of their topic, not only to this one.
	AllGroups bool
	// ResendsUnconfirmed also sends the records that an interrupted redrive may have sent.
	ResendsUnconfirmed bool
	// May is required. The caller needs Read on the dead-letter topic. Any writer of that topic can
	// forge the headers that name a dead letter's source, so each dead letter also needs Write on its
	// source topic, and Read if the original record is fetched from there.
	May queues.TopicCheck
	// OwnTopicsOnly refuses a dead letter whose source is neither a topic that the group has state in,
	// nor the topic of the filter. An administrator would otherwise pass every check for a forged one.
	OwnTopicsOnly bool
	// Charge ends the call early once the caller is over its quota.
	Charge Charge
}

// Redriven is the result of a Redrive call.
type Redriven struct {
	Topic string
	// Sent counts the records appended to their source partitions. Others counts skipped records that
	// are not dead letters of this group. Lost counts dead letters whose original record no longer
	// exists.
	Sent, Others, Lost, Matched int64
	// Unreachable counts the jobs that stay dead, because the group would not get them. Without a
	// cursor, the next call counts them again. Obstacle is a sentence with the cause for the first.
	Unreachable int64
	Obstacle    string
	// Warning has a sentence if a selected job goes to a topic that the group does not read, and one
	// if a job may reach groups for which it was cancelled.
	Warning string
	// Left is the number of offsets that remain to be processed. Unreachable jobs are not among them,
	// once they have been read.
	Left  int64
	Until []batch.Offset
	Next  string // set if there is a filter, and Left is not 0
	// Targets lists the topics that may get records. It is set only with Redrive.OwnTopicsOnly.
	Targets []string
}

// redriveRun is the state of one Redrive call. Limit counts down.
type redriveRun struct {
	*deadLetters
	o       Redrive
	isNamed bool // the caller has chosen the topic
	// hasAdvanced is set once a step has marked something as done.
	hasAdvanced bool
	Redriven
}

// newRedrive prepares every kind of redrive. named is the topic that the caller has chosen, or "".
func (d *deadLetters) newRedrive(o Redrive, named string) *redriveRun {
	r := &redriveRun{deadLetters: d, o: o, isNamed: named != "", Topic: d.topic}
	if o.OwnTopicsOnly && named != "" {
		r.Targets = []string{named}
	} else if o.OwnTopicsOnly {
		r.Targets = d.targets.topics
	}
	return r
}

// isMeantForOthers reports whether the caller wants records in a permitted topic that the group
// does not read.
func (r *redriveRun) isMeantForOthers(topic *metadata.Topic) bool {
	return !r.targets.reads(topic.Name) && (r.isNamed || r.o.AllGroups)
}

// warn adds a sentence to the warning. Only the first topic that the group does not read is named.
func (r *redriveRun) warn(beginning, rest string) {
	if !strings.Contains(r.Warning, beginning) {
		r.Warning = strings.TrimSpace(r.Warning + " " + beginning + rest)
	}
}

// Redrive appends a group's dead-lettered records to their source partitions as new records.
// DESIGN.md explains what keeps a record from being sent twice.
func (n *Service) Redrive(ctx context.Context, group string, o Redrive) (Redriven, error) {
	at, err := parseCursor(o.Cursor)
	if err != nil || at.topic != "" {
		return Redriven{}, ErrBadCursor
	}
	d, err := n.openDeadLetters(ctx, group, o.May)
	if err != nil {
		return Redriven{}, err
	}
	o.Limit = min(o.Limit, RedriveMax)
	d.wanted = o.wanted()
	r := d.newRedrive(o, o.Topic)
	for i := range d.partitions {
		p := &d.partitions[i]
		end := p.end
		if o.Until != nil {
			if end = 0; i < len(o.Until) {
				end = min(p.end, o.Until[i])
			}
		}
		from := p.Done.Skip(at.startIn("", p.key.Index))
		if o.DryRun && o.IsEmpty() {
			r.Left, r.Until = r.Left+r.countLeft(p, from, end), append(r.Until, end)
			continue
		}
		for err == nil && from < end && r.o.Limit > 0 && d.canScan() && (o.DryRun || o.Charge.add(0)) {
			from, err = r.step(p, from, end)
			from = p.Done.Skip(from)
		}
		if from < end && r.Next == "" && !o.IsEmpty() {
			r.Next = cursor{"", p.key.Index, from}.String()
		}
		r.Left, r.Until = r.Left+p.Done.Missing(from, end), append(r.Until, end)
	}
	// The next call would read the same dead letters, or the progress has no room for more gaps.
	isStuck := err == nil && r.Left > 0 && r.Next == "" && !o.DryRun && !r.hasAdvanced &&
		!d.canScan()
	if r.Unreachable > 0 && (isStuck || errors.Is(err, deadletter.ErrFragmented)) {
		err = fmt.Errorf("%w: too many dead jobs that cannot be sent are in the way of the others. %s",
			queues.ErrRefused, r.Obstacle)
	}
	return r.Redriven, err
}

// countLeft returns the number of offsets that a redrive without a filter would mark as done, so
// that it is 0 after such a redrive. It counts those too that it cannot read or may not judge.
func (r *redriveRun) countLeft(p *letterPartition, from, end batch.Offset) (left int64) {
	r.o.Limit = math.MaxInt
	for from < end && r.canScan() && (r.Matched == 0 || r.scanned < countBytesMax) {
		s, next, err := r.read(p, from, end)
		if err != nil {
			break
		}
		after := deadletter.Union(append(s.runs, p.Done)...)
		left += p.Done.Missing(from, next) - after.Missing(from, next)
		from = p.Done.Skip(next)
		if s.stop != nil {
			break
		}
	}
	return left + p.Done.Missing(from, end)
}

// read prepares the step for the dead letters of one read, which ends before next.
func (r *redriveRun) read(
	p *letterPartition, from, end batch.Offset,
) (s *redriveStep, next batch.Offset, err error) {
	s = &redriveStep{redriveRun: r, p: p, runFirst: from}
	s.lostJobs = map[share.Partition][]batch.Offset{}
	visited := from // the end of the last visit
	next, err = r.scan(p, from, end, readBytesMax, func(l *letter) bool {
		if r.o.Limit == 0 || s.bytes >= redriveBufferBytes {
			return false
		}
		if r.wanted != nil && l.at > visited { // The scan may have passed over other dead letters.
			s.endRun(visited)
			s.runFirst = l.at
		}
		s.stop = s.add(l)
		if s.stop == nil {
			visited = l.at + 1
		}
		return s.stop == nil
	})
	if r.wanted != nil {
		s.endRun(visited)
		return s, next, err
	}
	// Otherwise each later redrive would read all records of other groups behind an unreachable job.
	s.runHasJob = s.runHasJob || r.o.IsEmpty()
	s.endRun(next)
	return s, next, err
}

// step redrives the dead letters of one read, and returns the offset at which to continue. At a
// dead letter that it may not send, it commits the earlier ones and fails.
func (r *redriveRun) step(p *letterPartition, from, end batch.Offset) (batch.Offset, error) {
	s, next, err := r.read(p, from, end)
	if err == nil && !r.o.DryRun {
		err = s.commit()
	}
	if err != nil {
		return from, err
	}
	r.countDropped(s.lostJobs, r.targets.hasState, true)
	r.Sent, r.Others, r.Lost = r.Sent+s.sent, r.Others+s.others, r.Lost+s.lost
	r.hasAdvanced = r.hasAdvanced || len(s.runs) > 0
	return next, s.stop
}

// redriveStep buffers the records of one step.
type redriveStep struct {
	*redriveRun
	p                  *letterPartition
	records            []redriveRecord
	sent, others, lost int64
	lostJobs           map[share.Partition][]batch.Offset
	bytes              int
	stop               error // why the dead letter that ended the step cannot be redriven

	// A run is a range of offsets without a dead letter that the filter has passed over. The step
	// marks whole runs as done, so that the records of other groups leave no gaps.
	runs      []deadletter.Offsets
	runFirst  batch.Offset
	runHasJob bool
}

// redriveRecord is a record to redrive.
type redriveRecord struct {
	batch.RecordFields
	topic      *metadata.Topic
	to         share.Partition
	offset, at batch.Offset // of the original record, and of the dead letter
	hasOptions bool         // see package job
	messageID  string
	job        queues.NamedJob
	isVoid     bool
}

// endRun ends the current run before an offset. It leaves out a run that would only add a gap.
func (s *redriveStep) endRun(end batch.Offset) {
	isNew := s.p.Done.Missing(s.runFirst, end) > 0
	if isNew && (s.runHasJob || s.runFirst == 0 || s.p.Done.Has(s.runFirst-1)) {
		s.runs = append(s.runs, deadletter.Range(s.runFirst, end))
	}
	s.runFirst, s.runHasJob = end+1, false
}

// add buffers the original record of a dead letter, passes over it, or counts it in others or lost.
func (s *redriveStep) add(l *letter) error {
	if !l.isOurs {
		s.others++
		return nil
	}
	content, isSelected, err := s.selectLetter(l)
	if err != nil {
		return err
	}
	if !isSelected {
		s.endRun(l.at)
		return nil
	}
	image := s.n.o.Replicas.Image() // The topic and the obstacle must agree.
	topic, obstacle := sourceOf(image, l), s.targets.obstacle(image, l)
	switch {
	case s.o.OwnTopicsOnly && topic != nil && !slices.Contains(s.Targets, topic.Name):
		return fmt.Errorf("%w: the dead letter at offset %d of %s-%d names the topic %s, which the "+
			"group does not read; drop the job if it is forged, or else let the group read the topic. "+
			"A redrive with --topic %[5]s sends it even if the group will not get it",
			queues.ErrRefused, l.at, s.topic, s.p.key.Index, topic.Name)
	case topic == nil, obstacle != "" && !s.isMeantForOthers(topic):
		s.leave(l, obstacle)
		return nil
	case s.o.DryRun:
		s.Matched++
	case content == nil:
		source := queues.KeyOf(topic, l.Partition)
		s.lost, s.lostJobs[source] = s.lost+1, append(s.lostJobs[source], l.Offset)
		s.n.o.Logger.Info("cannot redrive a dead letter: its original record no longer exists",
			zap.String("group", s.group), zap.String("topic", l.Topic),
			zap.Int32("partition", l.Partition), zap.Int64("offset", int64(l.Offset)))
	default:
		r := s.recordOf(l, *content, topic)
		if err := s.checkSend(&r, 0); err != nil {
			return err
		}
		s.records, s.bytes = append(s.records, r), s.bytes+sizeOf(content.Record)
	}
	if obstacle != "" {
		s.warn("The group does not read topic ", fmt.Sprintf("%q. The jobs that go there leave its "+
			"list, and its workers do not get them.", topic.Name))
	}
	if s.o.AllGroups && content != nil && l.predatesBaseline(content) {
		s.warn("Some jobs are older than the group or its reset. ",
			"The other groups get them too, even if they were cancelled or replaced before that.")
	}
	s.o.Limit, s.runHasJob = s.o.Limit-1, true
	return nil
}

// leave passes over a dead job that the group would not get.
func (s *redriveStep) leave(l *letter, obstacle string) {
	s.Unreachable, s.Obstacle = s.Unreachable+1, cmp.Or(s.Obstacle, obstacle)
	s.endRun(l.at)
}

// selectLetter applies the filter and the caller's permissions. It returns the job's content,
// unless that is gone. The permissions come first, so that lost does not reveal which topics exist.
func (s *redriveStep) selectLetter(
	l *letter,
) (content *deadletter.Job, isSelected bool, err error) {
	if !s.o.hasLetter(l) {
		return nil, false, nil
	}
	require := func(op acl.Operation) error {
		if s.o.May(op, l.Topic) {
			return nil
		}
		return fmt.Errorf("%w: the dead letter at offset %d of %s-%d needs %s on topic %.249q; "+
			"check that it is genuine before you grant that", queues.ErrNotAuthorized, l.at, s.topic,
			s.p.key.Index, op, l.Topic)
	}
	if !s.o.needsRecord() {
		err = require(acl.Write)
	}
	if err == nil && l.Omitted != "" {
		err = require(acl.Read)
	}
	if err == nil {
		content, err = s.content(l)
	}
	if err != nil || !s.o.needsRecord() {
		return content, true, err
	}
	if content == nil || !s.o.hasRecord(content.Key, content.Options.Name) {
		return nil, false, nil
	}
	return content, true, require(acl.Write)
}

func (s *redriveStep) recordOf(l *letter, j deadletter.Job, topic *metadata.Topic) redriveRecord {
	id, hasOptions := deadletter.ID(s.group, s.p.key, l.at), j.HasOptions()
	j.Record = cloneRecord(j.Record)
	fields := deadletter.Copy(&j, id, s.n.now())
	// With the topic's custom due-time header, the scheduler would deliver the record in a new batch,
	// which all groups receive and which has no job options.
	if names := validator.ControlNames(&topic.Config); names.Ts != "" && !names.NoSchedules &&
		(hasOptions || !s.o.AllGroups) {
		fields.Headers = slices.DeleteFunc(fields.Headers,
			func(h batch.Header) bool { return h.Key == names.Ts })
	}
	if !s.o.AllGroups {
		fields.Headers = append(fields.Headers,
			batch.Header{Key: deadletter.HeaderRedriveGroup, Value: []byte(s.group)})
	}
	to, named := queues.KeyOf(topic, l.Partition), l.namedJob(&j)
	if l.predatesBaseline(&j) {
		fields.Headers = append(fields.Headers,
			batch.Header{Key: deadletter.HeaderBaseline, Value: named.Position.AppendText(nil)})
	}
	return redriveRecord{fields, topic, to, l.Offset, l.at, hasOptions, id, named, false}
}

// checkSend returns an error if another redrive's claim forbids sending the record.
func (s *redriveStep) checkSend(r *redriveRecord, ownClaim int64) error {
	err := s.p.CheckSend(r.at, ownClaim, s.n.dedupMs(r.topic), s.n.now())
	switch {
	case errors.Is(err, deadletter.ErrClaimed):
		return fmt.Errorf("%w: offset %d of %s-%d: %w", queues.ErrUnavailable, r.offset, r.topic.Name,
			r.to.Index, err)
	case err != nil && !s.o.ResendsUnconfirmed:
		return fmt.Errorf("%w: offset %d of %s-%d: %w, and the topic would not recognize a duplicate; "+
			"drop the job, or redrive it with --resend-unconfirmed", queues.ErrRefused, r.offset,
			r.topic.Name, r.to.Index, err)
	}
	return nil
}

// commit claims the step's dead letters, appends their records, and marks them as done.
func (s *redriveStep) commit() (err error) {
	done := deadletter.Union(s.runs...)
	if done.IsEmpty() {
		return nil
	}
	s.records, err = s.withoutVoid(s.records, queues.VoidQuery{Pins: true}, func(*redriveRecord) {})
	if err != nil {
		return err
	}
	if len(s.records) == 0 {
		return s.change(s.p, deadletter.Change{Done: done})
	}
	weakest := slices.MinFunc(s.records, func(a, b redriveRecord) int {
		return cmp.Compare(s.n.dedupMs(a.topic), s.n.dedupMs(b.topic))
	}).topic
	claim := deadletter.Claim{
		ID: abandonedID + 1 + rand.Int64N(math.MaxInt64-1), Offsets: done, At: s.n.now(),
		DedupMs: s.n.dedupMs(weakest), IsSelective: !s.o.IsEmpty(),
	}
	if err = s.claim(&claim); err != nil {
		s.release(&claim)
		return err
	}
	if err = s.send(); err == nil {
		err = s.change(s.p, deadletter.Change{Done: deadletter.Union(s.runs...), Release: claim.ID})
	}
	switch {
	case err == nil:
		return nil
	case !claim.IsSelective || s.sent == 0 && errors.Is(err, queues.ErrRefused):
		s.release(&claim)
	default: // A record may have been appended.
		s.abandon(claim)
	}
	if claim.DedupMs == 0 {
		return s.withoutRetry(err, weakest.Name)
	}
	return err
}

// claim stores the claim, and then checks the records against the changes of other requests.
func (s *redriveStep) claim(c *deadletter.Claim) error {
	err := s.change(s.p, deadletter.Change{Claim: c})
	s.records = slices.DeleteFunc(s.records, func(r redriveRecord) bool { return s.p.Done.Has(r.at) })
	for i := 0; i < len(s.records) && err == nil; i++ {
		err = s.checkSend(&s.records[i], c.ID)
	}
	return err
}

// release ends a claim early. If that fails, the claim only makes later requests more careful.
func (s *redriveStep) release(c *deadletter.Claim) {
	_ = s.change(s.p, deadletter.Change{Release: c.ID})
}

// abandon leaves the claim of a failed step stored, unless an earlier failure has left one that is
// at least as strict. The retries during an outage would otherwise fill the progress with claims.
func (s *redriveStep) abandon(c deadletter.Claim) {
	change := deadletter.Change{Release: c.ID}
	if !slices.ContainsFunc(s.p.Claims, func(old deadletter.Claim) bool {
		return old.ID == abandonedID && old.At <= c.At && old.DedupMs <= c.DedupMs &&
			!slices.ContainsFunc(s.records, func(r redriveRecord) bool { return !old.Offsets.Has(r.at) })
	}) {
		c.ID, change.Claim = abandonedID, &c
	}
	_ = s.change(s.p, change) // If this fails, the claim stays under its own ID.
}

// withoutRetry returns a non-transient error, so that the operator decides whether to retry.
func (s *redriveStep) withoutRetry(err error, topic string) error {
	cause := err.Error()
	if !queues.IsTransient(err) && !errors.Is(err, queues.ErrRefused) { // It may contain file paths.
		cause = "a redrive step failed (see the server log)"
		s.n.o.Logger.Warn("a redrive has failed", zap.String("group", s.group),
			zap.String("topic", topic), zap.Error(err))
	}
	return fmt.Errorf(
		"%w: %s; deduplication is disabled for %s, so a retry may send some records twice",
		queues.ErrRefused, cause, topic)
}

// send appends the buffered records.
func (s *redriveStep) send() error {
	options := batch.BuilderOptions{BaseTimestamp: s.n.now()}.NoProducer()
	if !s.o.AllGroups {
		options = options.ForOneShareGroup()
	} else if slices.ContainsFunc(s.records, func(r redriveRecord) bool { return r.hasOptions }) {
		options = options.WithJobOptions()
	}
	byPartition := map[share.Partition][]redriveRecord{}
	for _, r := range s.records {
		byPartition[r.to] = append(byPartition[r.to], r)
	}
	for to, records := range byPartition {
		if err := s.sendTo(to, records, options); err != nil {
			return err
		}
	}
	return nil
}

// sendTo appends the records of one partition. If that rejects a batch, sendTo goes on with one
// record per batch.
func (s *redriveStep) sendTo(
	to share.Partition, records []redriveRecord, options batch.BuilderOptions,
) error {
	for bytesMax := redriveBatchBytes; len(records) > 0; {
		builder := batch.NewBuilder(options)
		for n := 0; n < len(records) && (n == 0 || builder.Len() < bytesMax); n++ {
			if err := builder.Append(records[n].RecordFields); err != nil {
				return err
			}
		}
		b, err := deadletter.Pack(builder)
		if err == nil {
			err = s.n.AppendRedriven(s.ctx, s.group, to, b, originalsOf(records[:builder.Count()]))
		}
		switch isRefused := errors.Is(err, dispatch.ErrLetterRejected); {
		case isRefused && builder.Count() > 1:
			bytesMax = 0
		case isRefused:
			s.keepDead(&records[0], err)
			records = records[1:]
		case err != nil:
			return err
		default:
			s.o.Charge.add(len(b))
			s.sent, records = s.sent+int64(builder.Count()), records[builder.Count():]
		}
	}
	return nil
}

// keepDead takes a record that its topic has refused out of the step. It does not count toward the
// limit, or each call with a low limit would end at it.
func (s *redriveStep) keepDead(r *redriveRecord, refusal error) {
	s.runs = slices.DeleteFunc([]deadletter.Offsets{deadletter.Union(s.runs...).Without(r.at)},
		deadletter.Offsets.IsEmpty)
	s.Unreachable, s.o.Limit = s.Unreachable+1, s.o.Limit+1
	cause := strings.TrimPrefix(refusal.Error(), dispatch.ErrLetterRejected.Error()+": ")
	s.Obstacle = cmp.Or(s.Obstacle, fmt.Sprintf("A dead job stays in the list, because %s-%d refuses "+
		"the record from offset %d (%s); change the topic's config, or drop the job.",
		r.topic.Name, r.to.Index, r.offset, cause))
}

// originalsOf returns the offsets of the records that have a history, by message ID.
func originalsOf(records []redriveRecord) map[string]batch.Offset {
	offsets := map[string]batch.Offset{}
	for i := range records {
		if r := &records[i]; r.hasOptions {
			offsets[r.messageID] = r.offset
		}
	}
	return offsets
}
