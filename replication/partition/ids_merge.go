package partition

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file merges a recurring record that version 0.6.0 accepted while a partition was offline
// with the record that it has missed there. See "Unmerged records" in timer/DESIGN.md.

// mergeMissed merges the unmerged records among the IDs of st. The caller has the locks of a
// declaration.
func (p *Partition) mergeMissed(ctx context.Context, header batch.Batch, st *appendState) error {
	n, s := &st.scheduleIDs, p.Schedule()
	unmerged, err := s.Unmerged(ctx, n.Scheduled)
	if err != nil || len(unmerged) == 0 {
		return err
	}
	p.watchDeclared(unmerged)
	defer p.watchDeclared(nil)
	if err := p.UpdateIndex(ctx, ""); err != nil {
		return err
	}
	var finished []string
	for _, id := range unmerged {
		if len(n.Superseded[id]) == 0 {
			finished = append(finished, id)
			continue
		}
		err := p.merge(ctx, header, id, st)
		switch {
		case errors.Is(err, errNotNewest):
			p.Logger().Warn("after an outage, a recurring record may not be the latest with its ID; if "+
				"another stays pending beside it, send the right one again", zap.String("id", id))
			finished = append(finished, id)
		case err != nil:
			return err
		case !p.isRecurringHere(id):
			// A merged record loses its mark only with its replacement, which a crash could still undo.
			finished = append(finished, id)
		}
	}
	return s.EndUnmerged(ctx, finished)
}

var errNotNewest = errors.New("another record with the ID may be newer")

func (p *Partition) isRecurringHere(id string) bool {
	e, ok, err := p.Schedule().LookupID(id)
	return err != nil || ok && e.Flags.Has(entry.Recurs)
}

// merge replaces all records with an ID by a successor of this partition's.
func (p *Partition) merge(
	ctx context.Context, header batch.Batch, id string, st *appendState,
) error {
	e, ok, err := p.Schedule().LookupID(id)
	if err != nil || !ok || !e.Flags.Has(entry.Recurs) {
		return err
	}
	r, err := p.Schedule().ReadPending(e)
	if err != nil {
		return err
	}
	own, err := r.MergeQuery()
	if err != nil {
		return err
	}
	q := &recordid.Declared{
		IDs: []string{id}, Declarations: []staging.Declaration{own}, From: &p.index,
	}
	here := &recordid.Continued{Jobs: map[int][]staging.Running{}}
	err = p.addContinued(ctx, q, here)
	if err != nil || len(here.Jobs[0]) == 0 || !here.Jobs[0][0].IsHeld() {
		return err
	}
	responses, err := p.broadcastDeclared(ctx, header, q)
	if err != nil {
		return err
	}
	var found []staging.Running
	for _, response := range responses {
		found = append(found, response.Jobs[0]...)
	}
	if !r.IsNewest(found) {
		return errNotNewest
	}
	now := clock.ToMs(p.node.Clock.Now())
	job := own.Merge(here.Jobs[0][0], found, now)
	err = p.restage([]staging.Record{r}, st.epoch, staging.Commit{
		Now: now, FindSuperseded: recordid.RefsOf(st.scheduleIDs.Superseded), IsLookedUp: true,
		Running: map[string]staging.Running{id: job},
	})
	if errors.Is(err, timer.ErrFenced) {
		return nil
	}
	if err == nil {
		p.Logger().Info("a recurring record has replaced the one in a partition that was offline",
			zap.String("id", id), zap.Int32("runs_left", job.Left), zap.Bool("ended", job.Ends))
	}
	return err
}
