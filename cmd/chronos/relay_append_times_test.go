package main

import (
	"bufio"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestRelayThatMayNotSetAppendTimesCopiesNothing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, denied := range []string{"alter-configs", "alter-configs,describe-configs"} {
		t.Run(denied, func(t *testing.T) {
			kafka, chronos := newSite(t, "billing"), newQueueSessionIn(t, t.TempDir())
			kafka.expect("admin", "topic create billing.due.in --partitions 2", "")
			kafka.expect("admin", "produce billing.due.in", "")
			kafka.expect("admin", "acl create billing all transactional-id:billing.*", "")
			for operation := range strings.SplitSeq(denied, ",") {
				kafka.expect("admin", "acl create billing "+operation+" topic:billing.due.in --deny", "")
			}
			cmd := command(t, "relay", "--kafka", "billing", "--chronos", chronos.Addr, "--name", "billing.r", "billing.due")
			cmd.Dir, cmd.Env = kafka.home, append(cmd.Env, "HOME="+kafka.home)
			log, err := cmd.StderrPipe()
			if err == nil {
				err = cmd.Start()
			}
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
			lines := bufio.NewScanner(log)
			for !strings.Contains(lines.Text(), "billing.due.in needs message.timestamp.type=LogAppendTime") {
				t.Log(lines.Text())
				if !lines.Scan() {
					t.Fatal("the relay has not named the config")
				}
			}
			if got := chronos.call("GET /v1/topics/billing.due/records"); strings.Contains(got, "hello") {
				t.Errorf("the relay has copied %s", got)
			}
			if strings.Contains(denied, "describe") {
				kafka.expect("admin", "acl delete billing describe-configs topic:billing.due.in --deny", "")
			}
			kafka.expect("admin", "topic alter billing.due.in --config message.timestamp.type=LogAppendTime", "")
			chronos.await("GET /v1/topics/billing.due/records", "hello")
		})
	}
}
