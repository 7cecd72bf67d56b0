package topicrestore_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/batch"
)

// The server refuses the field under another name, in the words in which version 0.5.0 refuses it.
func TestAServerWithoutBaselinesGetsThePositionsWithoutThem(t *testing.T) {
	t.Parallel()
	n, other := startNode(t), startNode(t)
	n.run("topic create orders --partitions 1")
	for _, id := range []string{"a", "b"} { // The first position is zero.
		n.produce(n.client(), 0, "job", batch.HeaderScheduleDelay, "0", batch.HeaderScheduleID, id)
	}
	n.run("queue create orders")
	refusals := 0
	other.intercept = func(path string, body, into any) error {
		if _, isPosition := body.(httpapi.RestoredPosition); !isPosition {
			return other.send(path, body, into)
		}
		text, err := json.Marshal(body)
		n.must(err)
		err = other.send(path, json.RawMessage(bytes.ReplaceAll(text, []byte("baseline"), []byte("unheard"))), into)
		if p, ok := errors.AsType[*httpapi.Problem](err); ok {
			p.Detail, refusals = strings.ReplaceAll(p.Detail, "unheard", "baseline"), refusals+1
		}
		return err
	}
	if r := other.restore(n.backUp()); len(r.Groups) != 1 || refusals != 1 {
		t.Errorf("after %d refusals, the restored groups are %v", refusals, r.Groups)
	}
}
