package server_test

import (
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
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
