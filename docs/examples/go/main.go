package main

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	fmt.Fprintln(os.Stderr, serve(context.Background()))
	os.Exit(1)
}

func serve(ctx context.Context) error {
	broker, id := cmp.Or(os.Getenv("CHRONOS_BOOTSTRAP"), "127.0.0.1:9092"), []byte("invoice-7")
	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.DefaultProduceTopic("mails"),
		kgo.ShareGroup("mails"), kgo.ConsumeTopics("mails"), kgo.ShareMaxRecords(1))
	if err != nil {
		return err
	}
	reminder := &kgo.Record{Value: []byte("ann@example.org"), Headers: []kgo.RecordHeader{
		{Key: "chronos-schedule-id", Value: id}, {Key: "chronos-schedule-delay", Value: []byte("14d")},
	}}
	paid := &kgo.Record{Headers: []kgo.RecordHeader{{Key: "chronos-schedule-cancel", Value: id}}}
	if err := client.ProduceSync(ctx, reminder, paid).FirstErr(); err != nil {
		return err
	}
	for {
		for job := range client.PollFetches(ctx).RecordsAll() {
			fmt.Println("mail to", string(job.Value))
			job.Ack(kgo.AckAccept) // kgo.AckRelease fails the attempt.
		}
	}
}
