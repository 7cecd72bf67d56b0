package secure

import (
	"context"
	"fmt"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

func saramaRoundTrip(l *login) (values []string) {
	c := sarama.NewConfig()
	c.Net.TLS.Enable, c.Net.TLS.Config = true, l.tls
	c.Net.SASL.Enable, c.Net.SASL.Mechanism = l.mechanism != auth.MutualTLS, sarama.SASLMechanism(l.mechanism)
	c.Net.SASL.User, c.Net.SASL.Password, c.Net.SASL.TokenProvider = user, password, saramaToken(l.token)
	c.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaSCRAM{mechanism: l.mechanism} }
	c.Producer.Return.Successes, c.Producer.Partitioner = true, sarama.NewManualPartitioner
	c.Consumer.Offsets.Initial = sarama.OffsetOldest
	c.Metadata.Retry.Max, c.Producer.Retry.Max = 100, 100 // The group coordinator may still be loading.

	// The producer uses the old handshake, whose SASL messages have no Kafka header.
	old := *c
	if l.mechanism != auth.OAuthBearer {
		old.Net.SASL.Version, old.ApiVersionsRequest = sarama.SASLHandshakeV0, false
	}
	producer, err := sarama.NewSyncProducer([]string{l.addr}, &old)
	must(l, err)
	defer producer.Close()
	for p := range int32(partitions) {
		_, _, err := producer.SendMessage(
			&sarama.ProducerMessage{Topic: l.topic, Partition: p, Value: sarama.StringEncoder(fmt.Sprint(p))})
		must(l, err)
	}

	group, err := sarama.NewConsumerGroup([]string{l.addr}, l.topic, c)
	must(l, err)
	defer group.Close()
	ctx, stop := context.WithCancel(l.ctx)
	defer stop()
	member := saramaMember{values: make(chan string, partitions), stop: stop}
	must(l, group.Consume(ctx, []string{l.topic}, member))
	for len(member.values) > 0 {
		values = append(values, <-member.values)
	}
	return values
}

// saramaMember reads one record from each partition, and then calls stop.
type saramaMember struct {
	values chan string
	stop   func()
}

func (saramaMember) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaMember) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m saramaMember) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	if message, ok := <-claim.Messages(); ok {
		m.values <- string(message.Value)
		if len(m.values) == partitions {
			m.stop()
		}
	}
	<-session.Context().Done() // Returning would end the other claims.
	return nil
}

type saramaToken string

func (t saramaToken) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

// saramaSCRAM supplies the SCRAM computation, which sarama leaves to its users.
type saramaSCRAM struct {
	*scram.ClientConversation
	mechanism string
}

func (s *saramaSCRAM) Begin(user, password, authorizationID string) error {
	hash := scram.SHA256
	if s.mechanism == auth.SCRAMSHA512 {
		hash = scram.SHA512
	}
	client, err := hash.NewClient(user, password, authorizationID)
	if err == nil {
		s.ClientConversation = client.NewConversation()
	}
	return err
}
