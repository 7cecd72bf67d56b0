package cluster

import (
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Steering returns the next commands for the operations in an image, or none. It must be pure,
// because the controller calls it on every tick while an operation runs.
type Steering func(image *metadata.Image, v *topology.View) []metadata.Command

// SetSteering sets the function with which this broker advances operations while it is the
// controller. It must be called before Start.
func (b *Broker) SetSteering(s Steering) { b.steering = s }

// isSteering reports whether this broker is the controller and an operation is running.
func (b *Broker) isSteering() bool {
	v := b.View()
	return v.Controller() == v.Self &&
		slices.ContainsFunc(v.Image.Operations(), (*metadata.Operation).IsRunning)
}

// steer proposes the next step of the operations. A step that fails is planned again later.
func (b *Broker) steer() {
	plan := func(image *metadata.Image) ([]metadata.Command, error) {
		if v := b.View(); b.steering != nil && v.Controller() == v.Self {
			return b.steering(image, v), nil
		}
		return nil, nil
	}
	before := b.store.Image()
	if commands, _ := plan(before); len(commands) == 0 {
		return
	}
	after, err := b.Change(b.ctx, plan)
	if err != nil {
		if text := err.Error(); text != b.steeringFailure && b.ctx.Err() == nil {
			b.steeringFailure = text
			b.o.Logger.Warn("cannot take the next step in moving replicas; retrying", zap.Error(err))
		}
		return
	}
	b.steeringFailure = ""
	for _, o := range after.Operations() {
		if was := before.Operation(o.ID); was != nil && was.IsRunning() && !o.IsRunning() {
			b.o.Logger.Info("an operation has ended", zap.Int64("operation", int64(o.ID)),
				zap.String("kind", string(o.Kind)), zap.Bool("cancelled", o.IsCancelled))
		}
	}
}
