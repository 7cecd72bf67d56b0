package integration

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/kafkaproto/inputtag"
)

func TestOnlyAWriterHoldsOrReleasesDeliveries(t *testing.T) {
	harness.Parallel(t)
	x := startTeams(t, "shop")
	const config = "chronos.schedule.input.routes"
	x.run("admin", "topic create orders --partitions 1 --config "+config+"=route")
	client, err := kgo.NewClient(x.security.Login("shop", harness.AdminPassword, kgo.SeedBrokers(x.server.Addr()))...)
	x.must(err)
	defer client.Close()
	getsTicket := func() bool {
		request := kmsg.NewPtrListOffsetsRequest()
		request.Topics = []kmsg.ListOffsetsRequestTopic{{
			Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}},
		}}
		inputtag.Set(&request.UnknownTags, []byte("route"))
		response, err := request.RequestWith(t.Context(), client.SeedBrokers()[0])
		x.must(err)
		_, ok := inputtag.Get(&response.Topics[0].Partitions[0].UnknownTags)
		return ok
	}
	for _, acl := range []string{"alter-configs topic:orders", "describe topic:orders", "write transactional-id:route"} {
		x.run("admin", "acl create shop "+acl)
	}
	x.run("shop", "topic alter orders --config retention.ms=86400000")
	for _, change := range []string{
		"--default " + config, "--config " + config + "=other", "--config chronos.schedule.input.margin.ms=9999999",
	} {
		if out, err := x.command("shop", "topic alter orders "+change).CombinedOutput(); err == nil ||
			!strings.Contains(string(out), "AUTHORIZATION_FAILED") {
			t.Errorf("%s without Write: %s", change, out)
		}
	}
	if getsTicket() {
		t.Error("a user without Write on the topic gets a ticket")
	}
	x.run("admin", "acl create shop write topic:orders")
	if !getsTicket() {
		t.Error("a writer gets no ticket")
	}
	x.run("admin", "acl create shop write transactional-id:route --deny")
	if getsTicket() {
		t.Error("a user without Write on the transactional ID gets a ticket")
	}
	x.run("shop", "topic alter orders --default "+config)
}
