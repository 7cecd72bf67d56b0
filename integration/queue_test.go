package integration

import (
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestQueueCreateInACluster runs the command at all brokers at once, as the instances of an
// application would, and then with a broker that has just been killed.
func TestQueueCreateInACluster(t *testing.T) {
	harness.Parallel(t)
	c, w := harness.StartSettledCluster(t, 3), newWorkstation(t)
	var runs sync.WaitGroup
	for _, addr := range c.Addrs() {
		cmd := w.command("queue create mails --replicas 2 --bootstrap " + addr)
		runs.Go(func() {
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "3 replicas") {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
	runs.Wait()
	w.expect(0, "profile set all --bootstrap "+strings.Join(c.Addrs(), ","), "")
	w.expect(0, "profile use all", "")
	w.expect(0, "produce mails", "")
	w.await("share describe mails", "0 members, lag 1; dead letters go to dlq.mails")
	w.expect(0, "share work mails mails --count 1 -- cat", "hello")

	c.Broker(c.Coordinator(harness.GroupCoordinator, "mails")).Kill()
	w.expect(0, "queue create mails", "exists: share group mails\n")
	w.await("share describe mails", "0 members, lag 0")
}

// TestQueueCreateForRunningWorkers adds queues to a group that has a member.
func TestQueueCreateForRunningWorkers(t *testing.T) {
	harness.Parallel(t)
	server, w := harness.Start(t, harness.Options{}), newWorkstation(t)
	w.expect(0, "profile set one --bootstrap "+server.Addr(), "")
	w.expect(0, "profile use one", "")
	w.expect(0, "queue create bulk --group workers", "")
	newClient(t, server.Addr(), kgo.ShareGroup("workers"), kgo.ConsumeTopics("bulk"))
	w.await("share describe workers", "1 member")
	w.expect(0, "queue create bulk --group workers", "exists: share group workers")
	w.expect(1, "queue create urgent --group workers", "stop the members, or subscribe them first; nothing was changed")
	w.expect(1, "topic describe urgent", "there is no topic")
}

// TestQueueCreatePermissions checks that the permissions in docs/security/access.md are enough, and that the
// lack of any one of them is found before anything has changed.
func TestQueueCreatePermissions(t *testing.T) {
	harness.Parallel(t)
	w := newWorkstation(t)
	w.expect(0, "secure ./sec --host localhost"+secureFlags, "")
	w.serve("localhost", "")
	w.expect(0, "cluster wait", "the server is ready")
	w.expect(0, "user create dev --save-password pw", "")
	w.expect(0, "profile set dev --bootstrap localhost:$kafka --ca sec/ca.crt --user dev --password-file pw", "")
	needed := []string{
		"create topic:mails", "describe-configs topic:mails", "read topic:mails",
		"create topic:dlq.mails", "describe-configs topic:dlq.mails", "write topic:dlq.mails",
		"read group:mails", "alter-configs group:mails",
	}
	for _, acl := range needed {
		w.expect(0, "acl create dev "+acl, "")
	}
	for _, acl := range needed {
		w.expect(0, "acl delete dev "+acl, "")
		kind, _, _ := strings.Cut(strings.Fields(acl)[1], ":")
		w.expect(1, "queue create mails --profile dev", strings.ToUpper(kind)+"_AUTHORIZATION_FAILED); nothing was changed")
		w.expect(0, "acl create dev "+acl, "")
	}
	w.expect(0, "topic list", "there are no topics")
	for _, verb := range []string{"created", "exists"} {
		w.expect(0, "queue create mails --profile dev", verb+": share group mails")
	}
}
