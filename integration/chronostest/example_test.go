package chronostest_test

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/chronostest"
)

// A reminder with a delay of 14 days is absent on day 13 and present on day 14.
func Example() {
	t := new(fakeT) // In a test, this is the *testing.T.
	defer t.end()

	server := chronostest.Start(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(server.Addr()), kgo.AllowAutoTopicCreation(),
		kgo.ConsumeTopics("reminders"))
	if err != nil {
		t.Fatalf("%v", err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	reminder := &kgo.Record{
		Topic: "reminders", Value: []byte("your trial ends today"),
		Headers: []kgo.RecordHeader{{Key: "chronos-schedule-delay", Value: []byte("14d")}},
	}
	if err := client.ProduceSync(ctx, reminder).FirstErr(); err != nil {
		t.Fatalf("%v", err)
	}

	server.Advance(13 * 24 * time.Hour)
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, "reminders")
	if err != nil {
		t.Fatalf("%v", err)
	}
	fmt.Println("day 13:", ends["reminders"][0].Offset, "records")

	server.Advance(24 * time.Hour)
	for r := range client.PollFetches(ctx).RecordsAll() {
		fmt.Println("day 14:", string(r.Value))
	}
	// Output:
	// day 13: 0 records
	// day 14: your trial ends today
}

// A recurring record has every run that falls into the advance.
func ExampleServer_Advance() {
	t := new(fakeT) // In a test, this is the *testing.T.
	defer t.end()

	server := chronostest.Start(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(server.Addr()), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatalf("%v", err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	job := &kgo.Record{Topic: "reports", Headers: []kgo.RecordHeader{
		{Key: "chronos-schedule-id", Value: []byte("daily-report")},
		{Key: "chronos-schedule-every", Value: []byte("24h")},
	}}
	if err := client.ProduceSync(ctx, job).FirstErr(); err != nil {
		t.Fatalf("%v", err)
	}

	server.Advance(14 * 24 * time.Hour)
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, "reports")
	if err != nil {
		t.Fatalf("%v", err)
	}
	fmt.Println(ends["reports"][0].Offset, "runs")
	// Output: 14 runs
}

// Start takes the flags of chronos serve.
func ExampleStart() {
	t := new(fakeT) // In a test, this is the *testing.T.
	defer t.end()

	server := chronostest.Start(t, "--num-partitions=4")
	client, err := kgo.NewClient(kgo.SeedBrokers(server.Addr()))
	if err != nil {
		t.Fatalf("%v", err)
	}
	defer client.Close()

	topic, err := kadm.NewClient(client).CreateTopic(context.Background(), -1, -1, nil, "orders")
	if err != nil {
		t.Fatalf("%v", err)
	}
	fmt.Println(topic.NumPartitions, "partitions")
	// Output: 4 partitions
}
