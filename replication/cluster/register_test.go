package cluster

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestJoiningBrokerMustSupportLevel(t *testing.T) {
	for _, c := range []struct {
		cluster, joiner int
		isRefused       bool
	}{{5, 6, false}, {6, 0, true}, {6, 5, true}, {6, 6, false}, {6, 7, false}} {
		var s joinResponse
		if got := isTooOld(twoBrokersAt(t, c.cluster), &joinRequest{Level: c.joiner}, &s); got != c.isRefused ||
			strings.Contains(s.Rejection, "upgrade") != got {
			t.Errorf("%+v: %+v", c, s)
		}
	}
}

func twoBrokersAt(t *testing.T, level int) *metadata.Image {
	t.Helper()
	image := &metadata.Image{}
	for _, c := range []metadata.Command{
		{Bootstrap: &metadata.Bootstrap{Level: level, Broker: metadata.Broker{Node: 1, Incarnation: 1}}},
		{SetBroker: &metadata.SetBroker{Broker: metadata.Broker{Node: 2, Incarnation: 2}}},
	} {
		var err error
		if image, _, err = metadata.Apply(image, c); err != nil {
			t.Fatal(err)
		}
	}
	return image
}
