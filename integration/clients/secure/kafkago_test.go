package secure

import (
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// kafkaGoRoundTrip covers both of the library's SASL implementations, in Transport and in Dialer.
func kafkaGoRoundTrip(l *login) (values []string) {
	var mechanism sasl.Mechanism
	var err error
	switch l.mechanism {
	case auth.Plain:
		mechanism = plain.Mechanism{Username: user, Password: password}
	case auth.SCRAMSHA256:
		mechanism, err = scram.Mechanism(scram.SHA256, user, password)
	case auth.SCRAMSHA512:
		mechanism, err = scram.Mechanism(scram.SHA512, user, password)
	}
	must(l, err)
	transport := &kafka.Transport{TLS: l.tls, SASL: mechanism, DialTimeout: testenv.Patience}
	defer transport.CloseIdleConnections()
	writer := &kafka.Writer{
		Addr: kafka.TCP(l.addr), Topic: l.topic, Transport: transport, RequiredAcks: kafka.RequireAll,
		Balancer: &kafka.RoundRobin{}, BatchSize: 1,
	}
	defer writer.Close()
	for p := range partitions {
		must(l, writer.WriteMessages(l.ctx, kafka.Message{Value: fmt.Append(nil, p)}))
	}
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{l.addr}, Topic: l.topic, GroupID: l.topic, MaxWait: time.Second, JoinGroupBackoff: time.Second,
		Dialer: &kafka.Dialer{TLS: l.tls, SASLMechanism: mechanism},
	})
	defer reader.Close()
	for range partitions {
		message, err := reader.FetchMessage(l.ctx)
		must(l, err)
		values = append(values, string(message.Value))
	}
	return values
}
