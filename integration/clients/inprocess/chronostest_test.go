// These tests use package chronostest as an application does: from another module, and with a Kafka
// client that ChronosDB does not depend on.
package inprocess

import (
	"testing"
	"time"

	"github.com/IBM/sarama"

	"github.com/chronosdb/chronosdb/integration/chronostest"
)

func TestReminderWithSarama(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	server := chronostest.Start(t)
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	client, err := sarama.NewClient([]string{server.Addr()}, config)
	must(err)
	defer client.Close()
	producer, err := sarama.NewSyncProducerFromClient(client)
	must(err)
	defer producer.Close()
	_, _, err = producer.SendMessage(&sarama.ProducerMessage{
		Topic: "reminders", Value: sarama.StringEncoder("your trial ends today"),
		Headers: []sarama.RecordHeader{{Key: []byte("chronos-schedule-delay"), Value: []byte("14d")}},
	})
	must(err)

	for day := 1; day <= 14; day++ {
		server.Advance(24 * time.Hour)
		end, err := client.GetOffset("reminders", 0, sarama.OffsetNewest)
		must(err)
		if want := int64(day / 14); end != want {
			t.Fatalf("the topic has %d records on day %d, want %d", end, day, want)
		}
	}
}
