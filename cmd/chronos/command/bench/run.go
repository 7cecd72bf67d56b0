package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// adminTimeout limits each step that prepares, inspects or deletes the topic.
	adminTimeout = 30 * time.Second
	// checkEvery is the interval between checks of a run's progress, and of a new topic's leaders.
	checkEvery = 100 * time.Millisecond
)

// errStalled is the cause of a phase that ended because it made no progress for --timeout.
var errStalled = errors.New("the server made no progress; check it with chronos doctor, " +
	"or raise --timeout")

// run is one execution of a workload.
type run struct {
	options
	clock  clock.Clock
	dial   dialer
	screen io.Writer // standard error

	id        uint32 // distinguishes the run's records from others in the topic
	admin     *kadm.Client
	temporary bool // whether the run created its topic
}

// execute prepares the topic, runs the workload, and deletes the topic if the run created it. If
// only the deletion fails, execute returns both the report and the error.
func (r *run) execute(ctx context.Context, work workload) (result *report, err error) {
	client, err := r.dial()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	r.id, r.admin = rand.Uint32(), kadm.NewClient(client)
	if err := r.connect(ctx, client); err != nil {
		return nil, err
	}
	if r.topic == "" {
		if err := r.createTopic(ctx); err != nil {
			return nil, err
		}
		defer func() { err = joinErrors(err, r.deleteTopic(ctx)) }()
	}
	result, err = work(r, ctx)
	switch {
	case err == nil:
		return result, nil
	case ctx.Err() != nil:
		return nil, errors.New("the benchmark was interrupted")
	default:
		return nil, fmt.Errorf("topic %s: %w", output.Visible(&r.topic, nil), err)
	}
}

// joinErrors is like errors.Join, but its message stays readable on one line.
func joinErrors(a, b error) error {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return fmt.Errorf("%w; %w", a, b)
}

func (r *run) connect(ctx context.Context, client *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	if err := remote.Ping(ctx, client); err != nil {
		return fmt.Errorf("%w; %w", err, remote.ErrNoBroker)
	}
	return nil
}

// createTopic creates the temporary topic. An interrupt does not cancel the request, because the
// run must learn whether it has a topic to delete.
func (r *run) createTopic(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adminTimeout)
	defer cancel()
	name := fmt.Sprintf("chronos-bench-%08x", r.id)
	// These configs override server defaults that would drop records or ignore their due times.
	configs := map[string]*string{
		"retention.ms": new("604800000"), "retention.bytes": new("-1"),
		"cleanup.policy": new("delete"), "chronos.schedule.enable": new("true"),
	}
	created, err := r.admin.CreateTopic(ctx, int32(r.partitions), int16(r.replicas), configs, name)
	if err != nil && created.ErrMessage != "" && !errors.Is(err, kerr.TopicAuthorizationFailed) {
		err = errors.New(output.Graphic(created.ErrMessage))
	}
	if err != nil {
		return fmt.Errorf("create topic %s: %w", name, err)
	}
	r.topic, r.temporary = name, true
	return nil
}

// deleteTopic deletes the temporary topic, also after an interrupt.
func (r *run) deleteTopic(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), adminTimeout)
	defer cancel()
	_, err := r.admin.DeleteTopic(ctx, r.topic)
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return fmt.Errorf("delete the temporary topic: %w; run chronos topic delete %s", err, r.topic)
	}
	return nil
}

// offsets maps each partition of the topic to an offset.
type offsets map[int32]int64

// listOffsets calls one of the admin client's methods that list offsets. It retries for up to
// adminTimeout while a partition has no leader, as is usual for a new topic in a cluster.
func (r *run) listOffsets(
	ctx context.Context, list func(context.Context, ...string) (kadm.ListedOffsets, error),
) (offsets, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	for {
		listed, err := list(ctx, r.topic)
		if err == nil {
			err = listed.Error()
		}
		if err == nil {
			found := offsets{}
			listed.Each(func(o kadm.ListedOffset) { found[o.Partition] = o.Offset })
			return found, nil
		}
		if !r.temporary && errors.Is(err, kerr.UnknownTopicOrPartition) {
			return nil, errors.New("the topic does not exist; create it, or omit --topic")
		}
		if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok && len(shards.Errs) > 0 {
			err = shards.Errs[0].Err
		}
		if !kerr.IsRetriable(err) || !r.pause(ctx) {
			return nil, fmt.Errorf("list offsets: %w", err)
		}
	}
}

// pause waits for checkEvery. It returns false if ctx ends first.
func (r *run) pause(ctx context.Context) bool { return task.Sleep(r.clock, checkEvery, ctx.Done()) }

// now returns monotonic time.
func (r *run) now() time.Duration {
	_, running := r.clock.Read()
	return running
}

// phase describes a part of a run for watch.
type phase struct {
	bar   progressbar.Options // the zero value shows no bar
	done  func() int64        // the number of records that are finished
	quiet time.Duration       // how long no record is expected to finish at the start
}

// watch shows the progress of a phase, and cancels the returned context with errStalled if the
// phase makes no progress. The caller calls stop at the end of the phase.
func (r *run) watch(ctx context.Context, p phase) (_ context.Context, stop func()) {
	var bar *progressbar.Bar
	if progressbar.Fits(progressbar.KindOf(os.Stdout), progressbar.KindOf(os.Stderr),
		progressbar.AtEnd) {
		p.bar.Screen, p.bar.Clock = r.screen, r.clock
		bar = progressbar.New(p.bar)
	}
	patience := r.timeout
	if r.rate > 0 {
		patience += time.Second / time.Duration(r.rate)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	ended, began := make(chan struct{}), r.now()
	// The goroutine ends with ctx, and stop waits for it.
	go func() {
		defer close(ended)
		defer bar.Clear()
		var done, shown int64
		for deadline := began + p.quiet + patience; r.pause(ctx); {
			now := r.now()
			if n := p.done(); n > done {
				done, deadline = n, max(deadline, now+patience)
			} else if now > deadline {
				cancel(errStalled)
			}
			position := done
			if p.bar.Seconds {
				position = min(int64((now-began)/time.Second), p.bar.Total)
			}
			bar.Add(position - shown)
			shown = position
		}
	}()
	return ctx, func() {
		cancel(nil)
		<-ended
	}
}
