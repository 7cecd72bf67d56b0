package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	reminders = "quickstart-reminders"
	jobs      = "quickstart-jobs"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	bootstrap := cmp.Or(os.Getenv("CHRONOS_BOOTSTRAP"), "127.0.0.1:9092")
	brokers := kgo.SeedBrokers(strings.Split(bootstrap, ",")...)
	producer, err := kgo.NewClient(brokers, kgo.AllowAutoTopicCreation())
	if err != nil {
		return err
	}
	defer producer.Close()

	if err := schedule(ctx, producer); err != nil {
		return err
	}
	if err := consume(ctx, brokers); err != nil {
		return err
	}
	job := record(jobs, "send the newsletter", header("chronos-schedule-delay", "1s"))
	if err := producer.ProduceSync(ctx, job).FirstErr(); err != nil {
		return fmt.Errorf("schedule the job: %w", err)
	}
	return work(ctx, brokers)
}

func record(topic, value string, headers ...kgo.RecordHeader) *kgo.Record {
	return &kgo.Record{Topic: topic, Value: []byte(value), Headers: headers}
}

func header(name, value string) kgo.RecordHeader {
	return kgo.RecordHeader{Key: name, Value: []byte(value)}
}

func schedule(ctx context.Context, producer *kgo.Client) error {
	invoice := record(reminders, "pay invoice 7",
		header("chronos-schedule-delay", "14d"), header("chronos-schedule-id", "invoice-7"))
	if err := producer.ProduceSync(ctx, invoice).FirstErr(); err != nil {
		return fmt.Errorf("schedule invoice-7: %w", err)
	}
	fmt.Println("scheduled invoice-7, offset", invoice.Offset)

	cancellation := record(reminders, "", header("chronos-schedule-cancel", "invoice-7"))
	if err := producer.ProduceSync(ctx, cancellation).FirstErr(); err != nil {
		return fmt.Errorf("cancel invoice-7: %w", err)
	}
	fmt.Println("cancelled invoice-7")

	invalid := record(reminders, "never stored", header("chronos-schedule-delay", "soon"))
	if err := producer.ProduceSync(ctx, invalid).FirstErr(); errors.Is(err, kerr.InvalidRecord) {
		fmt.Println("rejected:", err)
	} else if err != nil {
		return fmt.Errorf("send the invalid record: %w", err)
	}

	tea := record(reminders, "tea is ready", header("chronos-schedule-delay", "2s"))
	if err := producer.ProduceSync(ctx, tea).FirstErr(); err != nil {
		return fmt.Errorf("schedule the tea: %w", err)
	}
	fmt.Println("scheduled tea, offset", tea.Offset)
	return nil
}

// consume waits for one record. The consumer needs no setting for scheduled records.
func consume(ctx context.Context, brokers kgo.Opt) error {
	consumer, err := kgo.NewClient(brokers,
		kgo.ConsumerGroup("quickstart-readers"), kgo.ConsumeTopics(reminders))
	if err != nil {
		return err
	}
	defer consumer.Close()
	fetches := consumer.PollRecords(ctx, 1)
	if err := fetches.Err(); err != nil {
		return fmt.Errorf("consume %s: %w", reminders, err)
	}
	for reminder := range fetches.RecordsAll() {
		fmt.Printf("received: %s\n", reminder.Value)
	}
	return consumer.CommitUncommittedOffsets(ctx)
}

// work fails the first attempt at a job, and returns after the second attempt.
func work(ctx context.Context, brokers kgo.Opt) error {
	worker, err := kgo.NewClient(brokers, kgo.ShareGroup("quickstart-workers"),
		kgo.ConsumeTopics(jobs), kgo.FetchMaxWait(200*time.Millisecond))
	if err != nil {
		return err
	}
	defer worker.Close()
	for done := false; !done; {
		fetches := worker.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("fetch from %s: %w", jobs, err)
		}
		for job := range fetches.RecordsAll() {
			if done = job.DeliveryCount() > 1; done {
				fmt.Printf("attempt %d: %s: done\n", job.DeliveryCount(), job.Value)
				job.Ack(kgo.AckAccept)
			} else {
				fmt.Printf("attempt %d: %s: failed\n", job.DeliveryCount(), job.Value)
				job.Ack(kgo.AckRelease)
			}
		}
	}
	return worker.FlushAcks(ctx)
}
