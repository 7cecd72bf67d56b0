package secure

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

func franzRoundTrip(l *login) (values []string) {
	mechanisms := map[string][]sasl.Mechanism{
		auth.Plain:       {plain.Auth{User: user, Pass: password}.AsMechanism()},
		auth.SCRAMSHA256: {scram.Auth{User: user, Pass: password}.AsSha256Mechanism()},
		auth.SCRAMSHA512: {scram.Auth{User: user, Pass: password}.AsSha512Mechanism()},
		auth.OAuthBearer: {oauth.Auth{Token: l.token}.AsMechanism()},
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(l.addr), kgo.DialTLSConfig(l.tls), kgo.SASL(mechanisms[l.mechanism]...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ConsumerGroup(l.topic), kgo.ConsumeTopics(l.topic))
	must(l, err)
	defer client.Close()
	for p := range int32(partitions) {
		must(l, client.ProduceSync(l.ctx, &kgo.Record{Topic: l.topic, Partition: p, Value: fmt.Append(nil, p)}).FirstErr())
	}
	for len(values) < partitions {
		fetches := client.PollFetches(l.ctx)
		must(l, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}
