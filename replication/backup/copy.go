package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// readPatience is how long a read is retried before Create asks for a new cut, in which another
// broker may lead the partition.
const readPatience = 5 * time.Second

// errNeedsCut marks a failure that a new cut may overcome.
var errNeedsCut = errors.New("the cut was lost")

// job is the work on one log of one cut.
type job struct {
	logCopy
	partition *cut.Partition
	kind      progress.LogKind
	// expected estimates the bytes that remain to be read.
	expected int64
	// plans has the alternatives to log, in case the server does not confirm it.
	plans []Log
	// fixed has the chunks of an earlier backup whose batches the server must confirm.
	fixed []Chunk
}

// nextPlan begins the copy with the best plan that is left.
func (j *job) nextPlan() {
	j.log, j.plans, j.expected = j.plans[0], j.plans[1:], 0
	if j.log.End < j.source().End {
		j.expected = max(0, j.source().Bytes-sizeOf(j.log.Chunks))
	}
}

func (j *job) key() partitionKey { return partitionKey{j.partition.TopicID, j.partition.Index} }

func (j *job) source() cut.Log { return j.partition.Logs[j.kind] }

// copier copies the logs of one cut. Each reader fills a buffer with a chunk, and passes it to a
// goroutine that packs and stores it. The number of buffers bounds both memory and goroutines.
type copier struct {
	*creation
	cut     cut.ID
	uploads errgroup.Group
	// stopReads ends all readers. Uploads go on, so that a new cut can continue from them.
	stopReads context.CancelCauseFunc
}

// copyLogs returns when no goroutine works on the jobs any more.
func (c *creation) copyLogs(ctx context.Context, id cut.ID, jobs []*job) error {
	reading, stopReads := context.WithCancelCause(ctx)
	defer stopReads(nil)
	p := &copier{creation: c, cut: id, stopReads: stopReads}
	var readers errgroup.Group
	readers.SetLimit(c.o.Workers)
	for _, j := range jobs {
		if j.log.End == j.source().End || reading.Err() != nil {
			continue
		}
		p.start(&readers, func() error {
			if err := p.copyLog(ctx, reading, j); err != nil {
				return fmt.Errorf("%s of %s-%d: %w",
					logNames[j.kind], j.partition.Topic, j.partition.Index, err)
			}
			return nil
		})
	}
	_ = readers.Wait() // The first error is the cause of reading.
	if err := p.uploads.Wait(); err != nil {
		return err
	}
	return context.Cause(reading)
}

// start runs f in the group, or at once if the command is inline. An error stops all readers.
func (p *copier) start(group *errgroup.Group, f func() error) {
	run := func() error {
		err := f()
		if err != nil {
			p.stopReads(err)
		}
		return err
	}
	if p.pacer.isInline {
		_ = run() // The error is the cause of the readers' context.
		return
	}
	// The goroutine ends with f, and copyLogs waits for it.
	group.Go(run)
}

// cursor is a reader's position in its log.
type cursor struct {
	from     batch.Offset
	after    *cut.BatchID // the last reused batch, until the server has confirmed it
	position int          // of the next chunk in Log.Chunks
	// buf has the batches that chunk describes.
	buf   []byte
	chunk Chunk
}

func newCursor(j *job, buf []byte) cursor {
	at := cursor{from: j.log.End, position: len(j.log.Chunks), buf: buf}
	if at.position > 0 {
		at.after = new(j.log.Chunks[at.position-1].Last)
	}
	return at
}

// copyLog reads until the log or the context reading ends. It stores what it has read in any case.
func (p *copier) copyLog(ctx, reading context.Context, j *job) error {
	at := newCursor(j, p.takeBuffer(j))
	var err error
	for at.from < j.source().End && err == nil {
		if err = p.readMore(ctx, reading, j, &at); errors.Is(err, cut.ErrDiverged) && at.after != nil {
			// Nothing has been read yet, so no upload shares the job.
			if slices.Contains(j.fixed, j.log.Chunks[at.position-1]) {
				err = behind("it has other records below offset %d", at.from)
				break
			}
			before := j.expected
			j.nextPlan()
			p.meter.add(0, j.expected-before)
			at, err = newCursor(j, at.buf), nil
		}
	}
	if len(at.buf) > 0 {
		p.upload(ctx, j, &at)
	} else {
		p.buffers <- at.buf
	}
	if err == nil {
		p.meter.add(0, -j.expected)
	}
	return err
}

// readMore adds one read to the cursor's chunk, and begins a new chunk when necessary.
func (p *copier) readMore(ctx, reading context.Context, j *job, at *cursor) error {
	limit := p.o.ChunkBytes
	// A nearly full chunk is closed, so that a batch rarely exceeds the remaining room.
	if len(at.buf) > limit-limit/16 || len(at.buf) >= limit {
		p.upload(ctx, j, at)
		at.buf = p.takeBuffer(j)
	}
	had := len(at.buf)
	buf, err := p.read(reading, j, at.buf, cut.ReadRequest{
		Cut: p.cut, Broker: j.partition.Broker, TopicID: j.partition.TopicID, Index: j.partition.Index,
		Log: j.kind, From: at.from, After: at.after, MaxBytes: min(p.readBytes, limit-had),
	})
	if err != nil {
		return err
	}
	// This CRC check is the only one between the server's disk and the checksum of the chunk. Without
	// it, damage in transit would pass into this backup and every one that continues it.
	data := buf[had:]
	part, err := scanBatches(data, at.from, j.source().GapsBelow)
	repeats := at.from > j.source().Start && part.First < at.from
	if err == nil && (repeats || part.End > j.source().End) {
		err = fmt.Errorf("offsets %d to %d were not requested", part.First, part.End-1)
	}
	if err != nil {
		return fmt.Errorf("the server has sent invalid data: %w", err)
	}
	if had > 0 && len(buf) > limit {
		data = slices.Clone(data) // The upload takes the buffer.
		p.upload(ctx, j, at)
		buf, had = append(p.takeBuffer(j), data...), 0
	}
	if had == 0 {
		at.chunk.First = part.First
	}
	at.chunk.End, at.chunk.Last = part.End, part.Last
	at.buf, at.from, at.after = buf, part.End, nil

	foreseen := min(part.Bytes, j.expected)
	j.expected -= foreseen
	p.meter.add(part.Bytes, part.Bytes-foreseen)
	return p.pacer.sleep(reading, p.charge(len(data)))
}

// read retries one request. It fails with errNeedsCut if the cut cannot serve it any more.
func (p *copier) read(ctx context.Context, j *job, dst []byte, r cut.ReadRequest) ([]byte, error) {
	began := p.o.Clock.Elapsed()
	for attempt := 0; ctx.Err() == nil; attempt++ {
		p.pacer.poll(ctx)
		var out []byte
		err := p.call(ctx, func(ctx context.Context) (err error) {
			out, err = p.src.Read(ctx, dst, r)
			return err
		})
		if err == nil {
			p.clearStall(j)
			return out, nil
		}
		isGone := errors.Is(err, cut.ErrGone)
		if !isGone && !errors.Is(err, cut.ErrUnavailable) {
			return nil, err
		}
		if waited := p.o.Clock.Elapsed() - began; isGone || waited >= min(readPatience, p.o.Timeout) {
			if p.addStall(j, waited+p.pauseBeforeCut()) >= p.o.Timeout {
				return nil, fmt.Errorf("no progress for %v: %w", p.o.Timeout, err)
			}
			return nil, fmt.Errorf("%w: %w", errNeedsCut, err)
		}
		if err := p.pacer.sleep(ctx, backoff.After(attempt)); err != nil {
			return nil, err
		}
	}
	return nil, ctx.Err()
}

// takeBuffer waits for an empty buffer. A reader holds at most one, so the others are free or
// belong to uploads, which return them.
func (p *copier) takeBuffer(j *job) []byte {
	var buf []byte
	// A new buffer is the last choice, because its page faults cost as much as the copy.
	select {
	case buf = <-p.buffers:
	default:
		if p.bufferCount.Add(1) > int64(cap(p.buffers)) {
			buf = <-p.buffers
		}
	}
	if size := int(min(int64(p.o.ChunkBytes), max(0, j.source().Bytes))); cap(buf) < size {
		return make([]byte, 0, min(p.o.ChunkBytes, 2*size))
	}
	return buf[:0]
}

// upload takes the cursor's buffer, and stores it as the next chunk of the log.
func (p *copier) upload(ctx context.Context, j *job, at *cursor) {
	data, c, position := at.buf, at.chunk, at.position
	at.buf, at.position = nil, position+1
	p.start(&p.uploads, func() error {
		defer func() { p.buffers <- data }()
		object, err := p.packer.pack(&c, data, p.o.Compress)
		if err != nil {
			return err
		}
		data, c.SHA256 = object, checksum(object)
		isNew := !p.ledger.has(c)
		if isNew {
			if err := p.put(ctx, c, object); err != nil {
				return fmt.Errorf("store a chunk: %w", err)
			}
		}
		p.ledger.add(j, position, c, isNew)
		return nil
	})
}

// put writes a chunk. If it replaces a damaged object, that repairs the earlier backups too.
func (p *copier) put(ctx context.Context, c Chunk, object []byte) error {
	if err := p.s.Put(ctx, c.Key(), object); err != nil || !p.ledger.isDistrusted(c) {
		return err
	}
	return forgetDamage(ctx, p.s, c)
}
