package topicrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// pieceBytesMax limits the batches of one request, unless it has only one.
	pieceBytesMax = 4 << 20
	// piecesPerSecond is the number of requests into which a rate is divided.
	piecesPerSecond = 10
	// partitionsAtOnce is the number of partitions that are sent concurrently.
	partitionsAtOnce = 16
	// passesMax bounds how often something is sent again because a broker turns out to lack it. Each
	// restart of a broker can cause one more pass.
	passesMax = 20
)

// errBehind means that a broker lacks batches that were sent earlier.
var errBehind = errors.New("a broker keeps losing what it was sent; check its log and its disk")

// upload sends the partitions of an incoming topic.
type upload struct {
	*source
	o  *Options
	id metadata.TopicID

	mu struct { // held during OnProgress, which may print and take a leaf lock
		lockorder.Mutex[lockorder.Files]
		progress  backup.Progress
		done      map[*backup.Log]int64 // the parts of progress.Done
		sent      int64
		paidUntil time.Duration // the time at which the rate allows the next request
	}
}

func newUpload(s *source, o *Options, id metadata.TopicID, bytes int64) *upload {
	u := &upload{source: s, o: o, id: id}
	u.mu.progress.Total, u.mu.done = bytes, map[*backup.Log]int64{}
	return u
}

// report records how many bytes of a log the brokers have, and how many of them were just sent.
func (u *upload) report(l *backup.Log, done, sent int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.progress.Done += done - u.mu.done[l]
	u.mu.done[l] = done
	u.mu.sent += sent
	u.o.OnProgress(u.mu.progress)
}

func (u *upload) sentBytes() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.sent
}

// pace waits until the rate allows a request of the given size.
func (u *upload) pace(ctx context.Context, bytes int) error {
	if u.o.Rate == 0 {
		return nil
	}
	now := u.o.Server.Clock.Elapsed()
	u.mu.Lock()
	begin := max(u.mu.paidUntil, now)
	u.mu.paidUntil = begin + time.Duration(int64(bytes)*int64(time.Second)/u.o.Rate)
	u.mu.Unlock()
	return u.o.Server.sleep(ctx, begin-now)
}

// post sends the request for one step of the restore.
func (u *upload) post(ctx context.Context, step string, body, into any) error {
	return u.o.Server.call(ctx, http.MethodPost, httpapi.TopicRestorePath(u.o.As)+step, body, into)
}

// again repeats f while it returns errBehind.
func again(f func() error) error {
	for pass := 1; ; pass++ {
		if err := f(); !errors.Is(err, errBehind) || pass == passesMax {
			return err
		}
	}
}

// sendPartitions completes all partitions on the brokers that are running.
func (u *upload) sendPartitions(ctx context.Context, all []*partition) error {
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(partitionsAtOnce)
	for _, p := range all {
		workers.Go(func() error {
			if err := again(func() error { return u.sendPartition(ctx, p) }); err != nil {
				return fmt.Errorf("partition %d: %w", p.Index, err)
			}
			return nil
		})
	}
	return workers.Wait()
}

func (u *upload) sendPartition(ctx context.Context, p *partition) error {
	err := u.sendLog(ctx, p, progress.PartitionLog)
	if err == nil {
		err = u.sendLog(ctx, p, progress.Staging)
	}
	c := intake.Completion{
		Topic: u.id, Index: p.Index, Producers: p.snapshot(),
		Start: p.Logs[progress.PartitionLog].Start, StagingStart: p.Logs[progress.Staging].Start,
	}
	r := httpapi.PartitionOutcome{Outcome: intake.Busy}
	for err == nil && r.Outcome == intake.Busy { // The server waits a while before it says so.
		err = u.post(ctx, "/partitions", c, &r)
	}
	if err == nil && r.Outcome != intake.Complete {
		return errBehind
	}
	return err
}

// sendLog sends the batches of a log that some broker lacks.
func (u *upload) sendLog(ctx context.Context, p *partition, kind progress.LogKind) error {
	if p.at.Ends[kind] == 0 {
		return nil
	}
	l := &p.Logs[kind]
	piece := intake.Piece{
		Topic: u.id, Index: p.Index, Log: kind, First: l.Start, GapsBelow: l.GapsBelow,
	}
	if len(l.Chunks) > 0 {
		piece.First = min(l.Start, l.Chunks[0].First)
	}
	piece.From = piece.First
	var err error
	piece.From, err = u.sendPiece(ctx, &piece, nil)
	if err != nil {
		return err
	}
	done := bytesBelow(l, piece.From)
	u.report(l, done, 0)
	send := func(batches []byte) error {
		return u.eachPiece(batches, func(batches []byte, end batch.Offset) error {
			if reached, err := u.sendPiece(ctx, &piece, batches); err != nil || reached < end {
				return cmp.Or(err, errBehind)
			}
			piece.From, done = end, done+int64(len(batches))
			u.report(l, done, int64(len(batches)))
			return nil
		})
	}
	if err = u.reader.Each(ctx, l, piece.From, send); err == nil && piece.From < p.at.Ends[kind] {
		err = send(p.tails[kind])
	}
	if err == nil {
		u.report(l, bytesBelow(l, l.End), 0)
	}
	return err
}

// eachPiece divides batches between requests. end is the offset after the last batch of a piece.
func (u *upload) eachPiece(batches []byte, use func(piece []byte, end batch.Offset) error) error {
	limit := int(min(cmp.Or(u.o.Rate/piecesPerSecond, pieceBytesMax), pieceBytesMax))
	for len(batches) > 0 {
		size, end := 0, batch.Offset(0)
		for size < len(batches) {
			b, _, err := batch.Next(batches[size:])
			if err != nil {
				return err
			} else if size > 0 && size+len(b) > limit {
				break
			}
			size, end = size+len(b), b.LastOffset()+1
		}
		if err := use(batches[:size], end); err != nil {
			return err
		}
		batches = batches[size:]
	}
	return nil
}

// sendPiece returns the lowest end offset of the log on the running brokers.
func (u *upload) sendPiece(ctx context.Context, p *intake.Piece, b []byte) (batch.Offset, error) {
	var r httpapi.LogEnd
	err := u.pace(ctx, len(b))
	if err == nil {
		err = u.o.Server.call(ctx, http.MethodPost, httpapi.PiecePath(u.o.As, p), remote.Batches(b), &r)
	}
	return r.End, err
}
