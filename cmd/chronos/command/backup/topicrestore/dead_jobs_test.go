package topicrestore_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/backup/topicrestore"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func (n *node) awaitText(line, want string) {
	n.Helper()
	n.eventually(func() error {
		if got := n.run(line); !strings.Contains(got, want) {
			return fmt.Errorf("%s: want %q in\n%s", line, want, got)
		}
		return nil
	})
}

// reject lets the next job of a queue fail for good.
func (n *node) reject(group string) {
	n.Helper()
	var got struct{ Jobs []struct{ Receipt string } }
	n.must(n.send("/v1/shares/"+group+"/receive", map[string]any{"wait": "20s"}, &got))
	if len(got.Jobs) != 1 {
		n.Fatalf("the worker gets %v", got.Jobs)
	}
	failure := map[string]any{"receipts": []string{got.Jobs[0].Receipt}, "final": true}
	n.must(n.send("/v1/shares/"+group+"/fail", failure, new(struct{})))
}

// move restores a topic from a new backup, after a producer has created its name again.
func (n *node) move(topic, as string) {
	n.Helper()
	m, s := n.backUp()
	n.run("topic delete --yes " + topic)
	if as != topic {
		n.run("topic create --partitions 1 " + topic)
	}
	o := n.options()
	o.Topic, o.As, o.MovesQueues = topic, as, true
	_, err := topicrestore.Run(n.Context(), m, s, o)
	n.must(err)
	n.run("restore finish --overdue deliver --topic " + as)
}

func TestADeadJobFollowsItsQueue(t *testing.T) {
	testenv.Slow(t)
	for name, test := range map[string]struct {
		copiesRecord bool
		names        []string
	}{
		"two moves":           {true, []string{"orders", "second", "third"}},
		"no copy":             {false, []string{"orders", "second"}},
		"no copy, and a name": {false, []string{"orders", "orders"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startNode(t)
			n.run("queue create orders --partitions 1")
			n.run(fmt.Sprint("share config orders --config errors.deadletterqueue.copy.record.enable=",
				test.copiesRecord))
			n.produce(n.client(), 0, "payment")
			n.reject("orders")
			n.awaitText("queue describe orders -o json", `"dead_lettered":1`)
			for i, as := range test.names[1:] {
				n.move(test.names[i], as)
			}
			last := test.names[len(test.names)-1]
			offsets, err := kadm.NewClient(n.client()).FetchOffsets(n.Context(), "orders")
			if err != nil || len(offsets) > 0 {
				t.Errorf("clients see the offsets %v, %v", offsets, err)
			}
			n.run("share reset orders --to-latest --topic " + last)
			n.awaitText("queue jobs orders --state dead -o json", `"topic":"`+last+`"`)
			if got := n.run("queue redrive orders"); !strings.Contains(got, "redriven: 1 record") {
				t.Fatal(got)
			}
			n.awaitText("queue jobs orders --state ready --values --topic "+last, "payment")
		})
	}
}
