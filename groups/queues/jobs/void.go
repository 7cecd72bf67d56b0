package jobs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file handles the dead jobs whose schedule IDs have been cancelled or replaced, which are
// void. Redrives and lists ask for each job. Tidying takes the void ones out of the counts.

// CancelJobs is like the method of queues.Node, but includes the dead jobs.
func (n *Service) CancelJobs(
	ctx context.Context, c queues.JobCancellation,
) ([]queues.GroupCancelled, error) {
	all, err := n.Node.CancelJobs(ctx, c)
	w := letterWalk{isDryRun: !c.Tidies, selects: func(to share.Partition, id []byte) bool {
		return (c.Partition < 0 || c.Partition == to.Index) &&
			(bytes.Equal(id, c.ID) || c.IsPrefix && bytes.HasPrefix(id, c.ID))
	}}
	if !c.IsPrefix {
		w.ids = [][]byte{c.ID}
	}
	for i := range all {
		if g := &all[i]; g.MayHaveDead {
			var failed error
			g.Dead, failed = n.walkLetters(ctx, g.Group, c.Topic, w)
			err = cmp.Or(err, failed)
		}
	}
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all,
		func(g queues.GroupCancelled) bool { return g.Dropped+g.Running+g.Dead == 0 }), nil
}

// positionOf returns the position of a job. That is the greatest one if the record has none, so
// that nothing voids it.
func positionOf(o *batch.JobOptions) entry.Position {
	position, err := entry.ParsePosition(o.Position)
	if err != nil {
		return entry.MaxKey.Position
	}
	return position
}

// namedJob returns the schedule ID and the position of a dead letter's content. Only the cutoffs
// above the baselines of both void it, so it counts as accepted no earlier than those.
func (l *letter) namedJob(j *deadletter.Job) queues.NamedJob {
	position := entry.Later(positionOf(&j.Options), entry.Later(l.Baseline, j.Baseline))
	return queues.NamedJob{ID: bytes.Clone(j.Options.Name), Position: position}
}

// predatesBaseline reports whether a baseline may have saved a dead letter's job from a cutoff.
func (l *letter) predatesBaseline(j *deadletter.Job) bool {
	return len(j.Options.Name) > 0 && l.namedJob(j).Position != positionOf(&j.Options)
}

// selector selects jobs by their partition and schedule ID.
type selector func(share.Partition, []byte) bool

// pinLetters walks all dead letters from a topic, and pins the IDs that have no pin.
func (n *Service) pinLetters(ctx context.Context, group, topic string) error {
	_, err := n.walkLetters(ctx, group, topic, letterWalk{pins: true})
	return err
}

// letterWalk has the options of walkLetters.
type letterWalk struct {
	// ids, unless it is empty, lets the walk pass over the dead letters with other schedule IDs.
	ids            [][]byte
	selects        selector // may be nil
	isDryRun, pins bool
}

// walkLetters marks the selected dead letters from a topic as done if they are void. It returns the
// number of those that are not. Only ctx limits it.
func (n *Service) walkLetters(
	ctx context.Context, group, topic string, w letterWalk,
) (live int, _ error) {
	if image := n.o.Replicas.Image(); image.Topic(n.DeadLetterTopic(group)) == nil {
		return 0, nil
	}
	d, err := n.openDeadLetters(ctx, group, func(acl.Operation, string) bool { return true })
	if err == nil && len(w.ids) > 0 {
		d.wanted = &wantedLetters{IDs: w.ids}
	}
	for i := 0; err == nil && i < len(d.partitions); i++ {
		p := &d.partitions[i]
		for from := p.Done.Skip(0); err == nil && from < p.end; from = p.Done.Skip(from) {
			var found []redriveRecord
			if found, from, err = d.scanNamed(p, from, topic, w.selects); err != nil {
				break
			}
			var void []deadletter.Offsets
			found, err = d.withoutVoid(found, queues.VoidQuery{Pins: w.pins, KeepsPins: w.pins},
				func(r *redriveRecord) { void = append(void, deadletter.Range(r.at, r.at+1)) })
			live += len(found)
			if err == nil && len(void) > 0 && !w.isDryRun {
				err = d.change(p, deadletter.Change{Done: deadletter.Union(void...)})
				if errors.Is(err, deadletter.ErrFragmented) { // Later ones may still fit.
					err = nil
				}
			}
			d.scanned, err = 0, cmp.Or(err, ctx.Err())
		}
	}
	return live, err
}

// scanNamed does one read, and returns the selected jobs of a topic that have a schedule ID.
func (d *deadLetters) scanNamed(
	p *letterPartition, from batch.Offset, topic string, selects selector,
) (found []redriveRecord, next batch.Offset, failed error) {
	next, err := d.scan(p, from, p.end, readBytesMax, func(l *letter) bool {
		source := d.source(l)
		if !l.isOurs || l.Topic != topic || source == nil {
			return true
		}
		var content *deadletter.Job
		if content, failed = d.content(l); content != nil {
			r := redriveRecord{to: queues.KeyOf(source, l.Partition), at: l.at}
			r.job = l.namedJob(content)
			if len(r.job.ID) > 0 && (selects == nil || selects(r.to, r.job.ID)) {
				found = append(found, r)
			}
		}
		return failed == nil
	})
	return found, next, cmp.Or(err, failed)
}

// withoutVoid asks the leaders about the records that have a schedule ID, and removes the void
// ones. ask has the options of the queries. With Pins, it prepares the others for their append.
func (d *deadLetters) withoutVoid(
	records []redriveRecord, ask queues.VoidQuery, onVoid func(*redriveRecord),
) ([]redriveRecord, error) {
	named := map[share.Partition][]*redriveRecord{}
	for i := range records {
		if r := &records[i]; len(r.job.ID) > 0 {
			named[r.to] = append(named[r.to], r)
		}
	}
	for to, some := range named {
		q := ask
		q.Partition = to
		for _, r := range some {
			q.Jobs = append(q.Jobs, r.job)
		}
		found, err := d.n.AskVoid(d.ctx, d.group, &q)
		if err != nil {
			return nil, err
		}
		for i, r := range some {
			r.isVoid = found.IsVoid[i]
			if r.isVoid {
				onVoid(r)
			} else if q.Pins && r.job.Position.Compare(found.Next) >= 0 {
				r.setPosition(found.Next)
			}
		}
	}
	return slices.DeleteFunc(records, func(r redriveRecord) bool { return r.isVoid }), nil
}

// setPosition lets later cancellations reach a record whose position is missing, or is from another
// topic of the same name.
func (r *redriveRecord) setPosition(p entry.Position) {
	r.Headers = slices.DeleteFunc(r.Headers, func(h batch.Header) bool {
		return h.Key == batch.HeaderPosition || h.Key == deadletter.HeaderBaseline
	})
	r.Headers = append(r.Headers, batch.Header{Key: batch.HeaderPosition, Value: p.AppendText(nil)})
}

// hideVoidLetters removes the void dead letters from the page, as far as their leaders respond.
func (l *jobList) hideVoidLetters() {
	var letters []redriveRecord
	for i := range l.page.Jobs {
		j := &l.page.Jobs[i]
		if topic := l.n.o.Replicas.Image().Topic(j.Topic); topic != nil && j.DeadLetter != nil &&
			int(j.Partition) < len(topic.Partitions) {
			letters = append(letters,
				redriveRecord{to: queues.KeyOf(topic, j.Partition), at: batch.Offset(i), job: j.named})
		}
	}
	_, _ = l.letters.withoutVoid(letters, queues.VoidQuery{},
		func(r *redriveRecord) { l.page.Jobs[r.at] = Job{} })
	l.page.Jobs = slices.DeleteFunc(l.page.Jobs, func(j Job) bool { return j.State == "" })
}
