//go:build cgo

package secure

import (
	"fmt"
	"strings"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func librdkafkaRoundTrip(l *login) (values []string) {
	config := kafka.ConfigMap{"bootstrap.servers": l.addr}
	for line := range strings.Lines(l.settings("# librdkafka")) {
		must(l, config.Set(strings.TrimSpace(line)))
	}
	producer, err := kafka.NewProducer(&config)
	must(l, err)
	defer producer.Close()
	for p := range int32(partitions) {
		to, delivered := kafka.TopicPartition{Topic: &l.topic, Partition: p}, make(chan kafka.Event, 1)
		must(l, producer.Produce(&kafka.Message{TopicPartition: to, Value: fmt.Append(nil, p)}, delivered))
		select {
		case event := <-delivered:
			must(l, event.(*kafka.Message).TopicPartition.Error)
		case <-l.ctx.Done():
			l.Fatal("the record was not acknowledged")
		}
	}
	config["group.id"], config["auto.offset.reset"] = l.topic, "earliest"
	consumer, err := kafka.NewConsumer(&config)
	must(l, err)
	defer consumer.Close()
	must(l, consumer.Subscribe(l.topic, nil))
	for range partitions {
		message, err := consumer.ReadMessage(testenv.Patience)
		must(l, err)
		values = append(values, string(message.Value))
	}
	return values
}
