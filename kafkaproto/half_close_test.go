package kafkaproto

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
)

// A client with too many refused partitions must connect again, while it is still sending.
func TestReconnectKeepsTheLastResponses(t *testing.T) {
	s := newSecured(t, secureOptions{sockets: true})
	id := s.topic("t")
	for _, p := range []*peer{s.connect(api.SASLPlaintext), s.connectSASL()} {
		hello := apiVersions().(*kmsg.ApiVersionsRequest)
		hello.ClientSoftwareName = "librdkafka"
		p.do(hello)
		p.authenticate(plainOf("alice"))
		small, large := oneBatch(t, 1), produceTo(id, -1, oneBatch(t, 512<<10))
		refused := produceTo([16]byte{9, 9}, -1, small)
		for i := range int32(5000) {
			entry := kmsg.ProduceRequestTopicPartition{Partition: i, Records: small}
			refused.Topics[0].Partitions = append(refused.Topics[0].Partitions, entry)
		}
		p.send(1, refused, produceTo(id, -1, small))
		p.expect(1)
		p.expectClosed("after the last response")
		for range 8 { // After a full close, the second write would meet a reset.
			p.send(3, large)
		}
		noError(t, p.Close())
	}
	if end := s.replicas.Of("t", 0).HighWatermark(); end != 0 {
		t.Errorf("%d records were stored without a response", end)
	}
}
