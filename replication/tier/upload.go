package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// roundObjectsMax limits the data objects of one commit, and so the work that a failure undoes.
	roundObjectsMax = 8
	// readBytesMax limits one read of the local log, so that commits get their turn at the disk.
	readBytesMax = 1 << 20
	// footerBytesUsual is the room that an upload's buffer has for the footer.
	footerBytesUsual = 64 << 10
)

var uploadBackoff = task.NewBackoff(tickInterval, 15*time.Second)

// uploader is the state of a partition's uploads. The goroutine that has set isBusy owns it.
type uploader struct {
	isBusy  atomic.Bool
	waiting stopwatch // runs while stable records are not uploaded
	ration  ration
	// shortAt is a bound below which the waiting records have not filled an object.
	shortAt        batch.Offset
	pause, retryAt time.Duration // the backoff; pause is 0 after a success
	surveyed       areaEpoch
	copies         []string // that the survey has found, until a root has them
	// hasLeftovers is set if a failed round may have left objects, which only a later root frees.
	hasLeftovers bool
}

var errStaleConfig = errors.New("the partition has remote records, but this server's metadata " +
	"does not know of them; if this lasts, set " + metadata.ConfigRemoteStorageEnable + "=true again")

// Upload runs one round of the leader's work, and then local retention. It reports whether the
// round has committed. Only the service calls it, except in manual mode.
func (p *Partition) Upload(ctx context.Context) (hasCommitted bool, _ error) {
	u := &p.uploader
	f, err := p.log.Facts()
	if f == nil && err == nil {
		p.resign()
		return false, nil
	}
	if err == nil {
		p.enterEpoch(f.Epoch)
		plan := p.plan(f)
		if p.s.o.Clock.Elapsed() < u.retryAt && !p.s.o.Manual {
			return false, nil
		}
		hasCommitted, err = p.round(ctx, f, plan)
	}
	if errors.Is(err, ErrSuperseded) {
		return false, nil
	}
	problem := err
	if err != nil {
		u.pause = uploadBackoff.Next(u.pause)
		u.retryAt = p.s.o.Clock.Elapsed() + u.pause
		p.s.counters.uploadErrors.Add(1)
	} else {
		u.pause = 0
		if f.awaitsTransaction() {
			problem = fmt.Errorf("a transaction is still open at offset %d", f.Stable)
		}
	}
	p.report("the upload to remote storage", &p.mu.uploadErr, problem)
	p.log.Trim(ctx)
	return hasCommitted, err
}

// awaitsTransaction reports whether only an open transaction holds up local retention.
func (f *Facts) awaitsTransaction() bool {
	return f.Unwanted > f.Stable && f.State.Next() >= f.Stable && !f.Config.IsCopyDisabled
}

// resign forgets what only a leader knows.
func (p *Partition) resign() {
	p.outline.Store(nil)
	p.uploader.waiting = stopwatch{}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.waitingBytes, p.mu.overdue = 0, stopwatch{}
	p.mu.uploadErr, p.mu.collectErr, p.mu.damage = nil, nil, nil
}

// enterEpoch drops the upload status of an earlier leadership, whose end no round may have seen.
func (p *Partition) enterEpoch(epoch batch.LeaderEpoch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if epoch > p.mu.epoch {
		p.mu.epoch, p.mu.waitingBytes, p.mu.overdue, p.mu.uploadErr = epoch, 0, stopwatch{}, nil
	}
}

// plan decides what is due, and updates the status.
func (p *Partition) plan(f *Facts) (plan upload) {
	u, now := &p.uploader, p.s.o.Clock.Elapsed()
	u.waiting.set(f.Stable > f.State.Next(), now)
	if f.Config.IsEnabled {
		plan = planUpload(f, u.waiting.read(now), p.s.o.Sizes.ObjectBytes, u.ration.allows(now))
	}
	if plan.atLeast <= f.State.Next() && plan.atMost == u.shortAt {
		plan = upload{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.waitingBytes = f.WaitingBytes
	p.mu.overdue.set(plan != upload{} || f.awaitsTransaction() || u.pause > 0, now)
	return plan
}

func (p *Partition) round(ctx context.Context, f *Facts, plan upload) (bool, error) {
	s := f.State
	switch {
	case s.Generation > f.Config.Generation:
		return false, errStaleConfig
	case s.Area != "" && s.Generation < f.Config.Generation: // Tiering was turned off.
		p.resign()
		return p.commit(ctx, f, State{Generation: f.Config.Generation})
	case !f.Config.IsEnabled:
		return false, nil
	}
	o, repairs := p.outlineOf(s), p.repairable(f)
	isEmptied, isSurveyed := !s.HasRecords() && s.Bytes > 0, p.uploader.surveyed == f.areaEpoch()
	hasWork := plan != upload{} || len(repairs) > 0 || isEmptied
	isKnown := o.state.Root == s.Root && o.state.Area != ""
	if s.Area == "" {
		isKnown = f.LocalStart == 0 // No record can be missing.
	}
	isIdle := func() bool { return !hasWork && !p.mustRecordStart(o, s) && !p.needsRoot(f, o) }
	if isKnown && isSurveyed && !f.hasHole() && isIdle() {
		return false, nil
	}
	if err := p.s.rounds.Acquire(ctx, 1); err != nil {
		return false, err
	}
	defer p.s.rounds.Release(1)
	folder, err := p.s.folder(ctx, Prefix(cmp.Or(s.Area, f.Config.Area), p.index))
	// After a failure, this cheap request also saves reading the local log in vain.
	if err == nil && (!isKnown || !isSurveyed || !s.HasRecords() || p.uploader.pause > 0) {
		err = checkMarker(ctx, folder)
	}
	if err != nil {
		return false, err
	}
	if s.Area == "" || f.IsStateMissing {
		return p.begin(ctx, f, folder, hasWork)
	}
	if f.hasHole() {
		return p.adopt(ctx, f, folder, HoleError(s.Next(), f.LocalStart))
	}
	if !isKnown {
		if o, err = p.loadOutline(ctx, folder, s, nil); errors.Is(err, ErrDamaged) {
			return p.adopt(ctx, f, folder, fmt.Errorf("%w; %s", err, adoptAdvice(s.End)))
		}
	}
	if err == nil && (!isSurveyed || o.isLost) {
		err = p.survey(ctx, f, folder, o)
	}
	if err != nil || isIdle() {
		return false, err
	}
	return p.edit(ctx, f, folder, o, plan, repairs)
}

// mustRecordStart reports whether a deletion needs a new manifest. Even if it drops no object, an
// adoption must not bring the records back.
func (p *Partition) mustRecordStart(o *outline, s State) bool {
	return o.hasObjectBelow(s.Start) ||
		(s.HasRecords() && o.Start < s.Start && p.uploader.ration.allows(p.s.o.Clock.Elapsed()))
}

// needsRoot reports whether the cleanup needs a new manifest, even if it has the same records.
func (p *Partition) needsRoot(f *Facts, o *outline) bool {
	hasDeletedLeftovers := p.uploader.hasLeftovers && !f.State.HasRecords()
	hasNewForeign := len(p.foreign(f, o.manifest)) > len(o.Foreign)
	return hasDeletedLeftovers || hasNewForeign || o.isLost || p.mustShorten(o, f.State)
}

// edit uploads objects, stores the manifest that lists them, and commits it. The first edit of a
// leadership uploads nothing, and only records its run.
func (p *Partition) edit(
	ctx context.Context, f *Facts, folder Folder, o *outline, plan upload, repairs []Entry,
) (bool, error) {
	s := f.State
	s.GapsBelow = max(s.GapsBelow, f.GapsBelow)
	e := newEdit(folder, s, o.withForeign(p.foreign(f, o.manifest)), f.Epoch, p.s.o.Sizes)
	e.next.Writers = o.Writers.withAuthor(o.author(f))
	p.claim(e, o.stamp())
	isFirst := !p.isAuthor(f, o)
	if isFirst {
		plan, repairs = upload{}, nil
	}
	needsRoot, hadLeftovers := isFirst || p.needsRoot(f, o), p.uploader.hasLeftovers
	p.uploader.hasLeftovers = true
	err := p.putObjects(ctx, f, e, plan)
	if err == nil {
		err = p.repair(ctx, f, e, repairs)
	}
	if err == nil && !isFirst && p.mustShorten(o, s) {
		err = p.shorten(ctx, e, o.first())
	}
	if err == nil && o.hasObjectBelow(s.Start) {
		if err = e.TrimPage(ctx); errors.Is(err, ErrDamaged) {
			err = nil // The scrub reports the page, and retention drops it as a whole.
		}
	}
	isSame := e.state.End == s.End && e.next.total().Bytes == s.Bytes && len(repairs) == 0
	isStartRecorded := !s.HasRecords() || o.Start >= s.Start
	if err != nil || (isSame && isStartRecorded && !needsRoot) {
		p.uploader.hasLeftovers = hadLeftovers || err != nil
		return false, err
	}
	next, err := e.Save(ctx, p.topic)
	if err == nil {
		err = checkMarker(ctx, folder) // The directory of a share stays writable when it is unmounted.
	}
	if err == nil {
		_, err = p.commit(ctx, f, next)
	}
	if err != nil {
		return false, err
	}
	p.uploader.hasLeftovers, p.uploader.copies = false, nil
	if isForced := f.Excess > s.Next(); !isForced && !isFirst && !p.hasBacklog() {
		p.uploader.ration.spend(p.s.o.Clock.Elapsed())
	}
	if next.End > s.End {
		p.uploader.waiting = stopwatch{}
	}
	p.forgetDamage(repairs...)
	_, err = p.loadOutline(ctx, folder, next, &e.next)
	return true, err
}

func (p *Partition) commit(ctx context.Context, f *Facts, next State) (bool, error) {
	if err := p.log.Commit(ctx, f, next); err != nil {
		return false, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.overdue = stopwatch{}
	return true, nil
}

// loadOutline publishes the outline of s. m is its manifest, or nil if that has to be read.
func (p *Partition) loadOutline(
	ctx context.Context, f Folder, s State, m *manifest,
) (_ *outline, err error) {
	if m == nil && s.Root != "" {
		m, err = f.readList(ctx, rootOf(s))
	}
	isLost := errors.Is(err, ErrDamaged) && !s.HasRecords()
	if err != nil && !isLost {
		return nil, err
	}
	if !s.HasRecords() {
		m = cmp.Or(m, &manifest{})
		m = &manifest{Foreign: m.Foreign, Writers: m.Writers, Copies: m.Copies}
	}
	o, old := &outline{manifest: m, state: s, isLost: isLost}, p.outlineOf(s)
	if len(m.Pages) > 0 && len(old.Pages) > 0 && old.Pages[0] == m.Pages[0] {
		o.oldest = old.oldest
	} else if len(m.Pages) > 0 {
		switch page, err := f.readList(ctx, m.Pages[0]); {
		case errors.Is(err, ErrDamaged):
			o.oldest = m.Pages[:1]
		case err != nil:
			return nil, err
		default:
			o.oldest = page.Objects
		}
	}
	if first := o.first(); first != old.first() && first.Base == s.Start {
		p.viewed.Store(nil) // An earlier root may name an object that shorten has replaced.
	}
	p.outline.Store(o)
	return o, nil
}

// putObjects reads the due records, stores them in parallel, and appends them to the edit.
func (p *Partition) putObjects(ctx context.Context, f *Facts, e *Edit, plan upload) (err error) {
	var objects []*Object
	puts, left, size := p.s.newGroup(ctx), f.WaitingBytes, p.s.o.Sizes.ObjectBytes
	for from := f.State.Next(); from < plan.atMost && len(objects) < roundObjectsMax; {
		isOptional := from >= plan.atLeast
		if isOptional && left <= int64(size) {
			break
		}
		var buffer []byte
		if buffer, err = p.s.buffers.take(puts.ctx); err != nil {
			break
		}
		var o *Object
		o, err = p.readObject(buffer, from, plan.atMost, size)
		if err == nil && isOptional && o.End >= plan.atMost && o.Bytes < int64(size/2) {
			p.uploader.shortAt, o.Bytes = plan.atMost, 0 // The other waiting records are not stable.
		}
		if err != nil || o.Bytes == 0 {
			p.s.buffers.put(buffer)
			break
		}
		objects, from, left = append(objects, o), o.End, left-o.Bytes
		puts.run(func() error {
			defer p.s.buffers.put(buffer)
			return p.putObject(puts.ctx, f, e, o)
		})
	}
	err = cmp.Or(puts.Wait(), err)
	for i := 0; err == nil && i < len(objects); i++ {
		err = e.Append(objects[i])
	}
	return err
}

// readObject reads local batches into buffer, up to an offset or a size.
func (p *Partition) readObject(buffer []byte, from, to batch.Offset, size int) (*Object, error) {
	for next := from; next < to && len(buffer) < size; {
		more, err := p.log.Read(buffer, ReadRequest{
			From: next, Bound: to, MaxBytes: min(size-len(buffer), readBytesMax),
			MinOne: len(buffer) == 0 || size-len(buffer) > readBytesMax,
		})
		if err != nil {
			return nil, err
		}
		if isTooLarge := len(more) > size && len(buffer) > 0; isTooLarge || len(more) == len(buffer) {
			break
		}
		for b := range batchesIn(more[len(buffer):], next, to) {
			next = b.LastOffset() + 1
		}
		buffer = more
	}
	return NewObject(buffer, from, p.s.o.Sizes)
}

func (p *Partition) putObject(ctx context.Context, f *Facts, e *Edit, o *Object) error {
	aborted, err := p.log.Aborted(f, o.Base, o.End)
	if err == nil {
		o.run = p.s.began
		err = o.Put(ctx, e.Folder, e.Stamp, aborted, clock.ToMs(p.s.o.Clock.Now()))
	}
	if err == nil {
		p.s.counters.uploadedBytes.Add(o.Bytes)
	}
	return err
}
