package server_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func startForCalls(t *testing.T) *coldServer {
	t.Parallel()
	s := &coldServer{t: t, ctx: t.Context()}
	s.Server, _ = start(t, server.Options{})
	s.AwaitCoordinators(s.ctx)
	return s
}

func TestOnlyTheFirstQueueOfAGroupDeclaresItsSettings(t *testing.T) {
	s := startForCalls(t)
	declare := func(name, settings string, status int, want string) {
		t.Helper()
		s.call(`POST /v1/queues {"update":true,"group":"billing","name":"`+name+`"`+settings+`}`, status, want)
	}
	const four, five = `"share.delivery.count.limit":"4"`, `"share.delivery.count.limit":"5"`
	declare("charges", `,"attempts":4`, 200, four)
	for range 2 { // The second round finds the queue in the group.
		declare("mails", `,"attempts":10`, 409, "chronos queue config")
		declare("mails", `,"concurrency":1`, 409, "chronos queue config") // The first has left it at its default.
		declare("mails", `,"attempts":4`, 200, four)
		declare("mails", ``, 200, four)
	}
	declare("charges", `,"attempts":5`, 200, five)
	declare("mails", ``, 200, five)
}

func TestAGroupWithAnotherDeadLetterTopicHasAFirstQueueToo(t *testing.T) {
	s := startForCalls(t)
	for group, deadLetters := range map[string]string{"billing": "dlq.billing", "shop": "dlq.gone"} {
		request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: metadata.ConfigDeadLetterTopic, Value: &deadLetters},
			},
		}}}
		_, err := request.RequestWith(s.ctx, s.client())
		s.check(err)
		declare := func(name, settings string, status int, want string) {
			t.Helper()
			s.call(`POST /v1/queues {"update":true,"group":"`+group+`","name":"`+name+`"`+settings+`}`, status, want)
		}
		declare("mails", `,"attempts":4`, 200, deadLetters)
		declare("charges", `,"attempts":5`, 409, "in the declaration of mails")
		declare("charges", ``, 200, `"share.delivery.count.limit":"4"`)
		declare("charges", `,"attempts":5`, 200, `"share.delivery.count.limit":"5"`)
		declare("mails", `,"attempts":4`, 409, "in the declaration of charges")
	}
}

func TestAQueueShowsItsTimeout(t *testing.T) {
	s := startForCalls(t)
	for timeout, ms := range map[string]string{"90s": "90000", "forever": "-1"} {
		s.call(`POST /v1/queues {"update":true,"name":"mails","timeout":"`+timeout+`"}`, 200, "")
		s.call("GET /v1/queues/mails", 200, `"timeout_ms":`+ms)
	}
}
