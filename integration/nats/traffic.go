package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sys/unix"
)

// The stream and subject of the steady, unscheduled traffic.
const (
	trafficStream  = "traffic"
	trafficSubject = "traffic.a"
)

// timing holds a message's planned send time, and the delay until it was acknowledged or consumed.
type timing struct {
	At   int64         `json:"at"` // Unix ns
	Took time.Duration `json:"took"`
}

// timings is the output of traffic.
type timings struct {
	Acked    []timing `json:"acked"`
	Received []timing `json:"received"`
}

// traffic publishes and consumes at a steady rate until stdin is closed. It prints one line when it
// is ready, and the timings at the end. Latency is measured from the planned send time, so a stall
// counts for every message that it delays.
func traffic(args []string) error {
	addr, l, err := parse("traffic", args)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var m timings
	acks := make(chan timing, 1<<20)
	nc, err := nats.Connect("nats://" + addr)
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncAckHandler(
		func(_ jetstream.JetStream, sent *nats.Msg, _ *jetstream.PubAck) {
			acks <- since(sent.Data)
		}))
	if err != nil {
		return fmt.Errorf("use JetStream: %w", err)
	}
	s, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name: trafficStream, Subjects: []string{trafficSubject}, Storage: jetstream.FileStorage,
	})
	if err != nil {
		return fmt.Errorf("create the stream: %w", err)
	}
	got := make(chan timing, 1<<20)
	stop, err := receive(ctx, s, got)
	if err != nil {
		return err
	}
	closed := make(chan struct{})
	// The goroutine ends when the parent closes stdin or exits.
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(closed)
	}()
	if err := printJSON("ready"); err != nil {
		return err
	}
	sent, err := pace(js, l, closed)
	if err != nil {
		return err
	}
	for late := time.After(arrivalMax); len(m.Acked) < sent || len(m.Received) < sent; {
		select {
		case one := <-acks:
			m.Acked = append(m.Acked, one)
		case one := <-got:
			m.Received = append(m.Received, one)
		case <-late:
			return fmt.Errorf("of %d messages, %d are acknowledged and %d consumed", sent,
				len(m.Acked), len(m.Received))
		}
	}
	stop.Stop()
	return printJSON(m)
}

// receive consumes newly published messages and sends their timings to got.
func receive(
	ctx context.Context, s jetstream.Stream, got chan<- timing,
) (jetstream.ConsumeContext, error) {
	consumer, err := s.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{
		DeliverPolicy: jetstream.DeliverNewPolicy,
	})
	if err != nil {
		return nil, fmt.Errorf("create a consumer: %w", err)
	}
	stop, err := consumer.Consume(func(m jetstream.Msg) { got <- since(m.Data()) })
	if err != nil {
		return nil, fmt.Errorf("consume: %w", err)
	}
	return stop, nil
}

// pace publishes at l.rate until the channel is closed, and returns the number of messages sent.
func pace(js jetstream.JetStream, l load, closed <-chan struct{}) (sent int, err error) {
	step := time.Second / time.Duration(l.rate)
	for next := time.Now(); ; next = next.Add(step) {
		select {
		case <-closed:
			return sent, nil
		default:
		}
		// Go's timers round to milliseconds, which would be counted as server latency.
		for d := time.Until(next); d > 0; d = time.Until(next) {
			rest := unix.NsecToTimeval(d.Nanoseconds())
			_, _ = unix.Select(0, nil, nil, nil, &rest) // The loop retries after an interruption.
		}
		data := make([]byte, l.size)
		copy(data, strconv.FormatInt(next.UnixNano(), 10)+" ")
		_, err := js.PublishMsgAsync(&nats.Msg{Subject: trafficSubject, Data: data},
			jetstream.WithStallWait(stallMax))
		if err != nil {
			return sent, fmt.Errorf("publish: %w", err)
		}
		sent++
	}
}

// since returns the timing of a message from the planned send time in its value.
func since(data []byte) timing {
	at, err := dueOf(data)
	if err != nil {
		return timing{} // Only pace publishes to this subject, so the value always parses.
	}
	return timing{At: at, Took: time.Duration(time.Now().UnixNano() - at)}
}
