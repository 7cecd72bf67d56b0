package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestWrongDeliveriesFailARow(t *testing.T) {
	check := checkNumbered(2, func(i int) (int64, []byte) { return int64(100 + i), []byte("v") })
	for _, c := range []struct {
		key         []byte
		due         int64
		value, want string
	}{
		{numberedKey(0), 100, "v", "<nil>"},
		{numberedKey(0), 100, "v", "twice"},
		{numberedKey(1), 100, "v", "want 101"},
		{numberedKey(1), 101, "w", "another value"},
		{numberedKey(2), 102, "v", "unexpected key"},
		{nil, 100, "v", "unexpected key"},
	} {
		err := check(&kgo.Record{Key: c.key, Value: []byte(c.value)}, time.UnixMilli(c.due))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
	for want, received := range map[string][]timing{
		"<nil>": {{At: 1}, {At: 2}}, "twice": {{At: 1}, {At: 1}}, "early": {{At: 1, Took: -1}},
	} {
		if err := (timings{Received: received}).check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %s", received, err, want)
		}
	}
}
