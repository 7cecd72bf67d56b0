package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// raceFootprint measures what a new server takes: time to start, memory, and disk.
func (b *bench) raceFootprint(ctx context.Context, e entrant) error {
	const records = 200_000
	b.noteTime("", "start", e.server.ReadyAfter())
	if err := b.notePeak(e.server, "memory"); err != nil {
		return err
	}
	if err := b.raceFill(ctx, e, filling{records: records, size: 100}); err != nil {
		return err
	}
	// An orderly stop writes what is in memory, and gives back what is reserved.
	if err := errors.Join(b.notePeak(e.server, "memory after "+count(records)+" of 100 B"),
		e.server.Stop()); err != nil {
		return err
	}
	all, allErr := e.server.diskBytes()
	b.noteBytes("", "all on disk then", all)
	folder := "topics"
	if e.nats != nil {
		folder = "jetstream"
	} else if e.name == kafkaName {
		folder = filepath.Join("logs", e.server.topicName(1)+"-0")
	}
	bytes, err := folderBytes(filepath.Join(e.server.dir, folder))
	b.noteFigure(figure{
		what: "a record in its topic", value: float64(bytes) / records,
		show: func(v float64) string { return fmt.Sprintf("%.1f B", v) },
	})
	return errors.Join(allErr, err)
}

func (b *bench) racePending(ctx context.Context, e entrant, records int) error {
	err := b.raceFill(ctx, e, filling{records: records, size: scheduleBytes, headers: dueAhead()})
	if err == nil && e.nats == nil {
		err = b.awaitPending(ctx, e.server, records)
	}
	return errors.Join(err, b.notePeak(e.server, "memory"))
}

func (b *bench) notePeak(t *target, what string) error {
	peak, err := harness.Peak(t.Pid())
	b.noteBytes("", "peak "+what, peak)
	return err
}

// raceFill writes to a new topic or stream: schedules if there are headers.
func (b *bench) raceFill(ctx context.Context, e entrant, f filling) error {
	if e.nats != nil {
		_, err := b.askNats(ctx, e.server, &natsAccepted{}, "fill", "-size", strconv.Itoa(f.size),
			"-records", strconv.Itoa(f.records), "-plain="+strconv.FormatBool(f.headers == nil))
		return err
	}
	topic, err := e.server.newTopic(ctx, topicSpec{partitions: 1, schedules: true})
	if err != nil {
		return err
	}
	return b.fill(ctx, e.server, topic, f)
}

// raceIdle measures what consumers cost a server when there is nothing to read.
func (b *bench) raceIdle(ctx context.Context, e entrant) error {
	measure := func() error {
		// Connecting, and the first fetches, are not idleness.
		if err := wait(ctx, time.Second); err != nil {
			return err
		}
		s, err := b.measure(ctx, e.server, func() float64 { return 0 })
		b.noteFigure(figure{
			what: figureCPU, value: s.used.cpu.Seconds() / s.elapsed.Seconds(),
			show: func(v float64) string { return fmt.Sprintf("%.1f %%", 100*v) },
		})
		return err
	}
	if e.nats == nil {
		return b.besideIdleConsumers(ctx, e.server, measure)
	}
	idle, err := startBeside(ctx, b.nats, "idle", e.server.addr,
		"-consumers", strconv.Itoa(idleFetches))
	if err != nil {
		return err
	}
	err = measure()
	_, endErr := idle.end()
	return errors.Join(err, endErr)
}

// besideIdleConsumers calls a function while many connections fetch at the end of a topic.
func (b *bench) besideIdleConsumers(ctx context.Context, t *target, do func() error) (err error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true})
	if err != nil {
		return err
	}
	// The acknowledgement of one record shows that the partition has its leader.
	if err := b.fill(ctx, t, topic, filling{records: 1, size: 100}); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var consumers sync.WaitGroup
	failures := make([]error, idleFetches)
	defer func() {
		stop()
		consumers.Wait()
		err = cmp.Or(err, cmp.Or(failures...))
	}()
	for i := range failures {
		c, err := harness.Dial(t.addr)
		if err != nil {
			return err
		}
		consumers.Go(func() { failures[i] = errors.Join(fetchInVain(ctx, c, topic), c.Close()) })
	}
	return do()
}

// fetchInVain asks for the second record of a topic as often as Java's consumer does.
func fetchInVain(ctx context.Context, c *harness.Conn, topic string) error {
	req := harness.FetchRequest(topic, 1, 1<<20, 500*time.Millisecond)
	for ctx.Err() == nil {
		answer, err := c.Do(req)
		if err != nil {
			return err
		}
		f, ok := answer.(*kmsg.FetchResponse)
		if !ok || len(f.Topics) != 1 || len(f.Topics[0].Partitions) != 1 {
			return fmt.Errorf("a fetch of %s is answered with %+v", topic, answer)
		}
		if err := kerr.ErrorForCode(f.Topics[0].Partitions[0].ErrorCode); err != nil {
			return fmt.Errorf("fetch %s: %w", topic, err)
		}
	}
	return nil
}
