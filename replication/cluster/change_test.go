package cluster

import (
	"context"
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// slowHost never finishes opening partitions.
type slowHost struct{ Host }

func (slowHost) Image() *metadata.Image { return &metadata.Image{} }

func TestAServerThatStopsDoesNotWaitForNewPartitions(t *testing.T) {
	m := newModel(t, 1, 3)
	m.start(1)
	m.b.host = slowHost{}
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if err := m.b.AwaitPropagation(ctx, &metadata.Image{}, m.store.Image()); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}
