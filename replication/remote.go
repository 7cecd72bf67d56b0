package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// This file connects tiered storage to the node's partitions, metadata and peers.

// probeTimeout limits a probe of the store, well within the timeout of default admin clients.
const probeTimeout = 12 * time.Second

type probeRequest struct {
	Token string `json:"Token"`
}

var probeMethod = cluster.Method[probeRequest, struct{}]{
	Name: "probe remote storage", Timeout: probeTimeout / 2,
	Errors: []cluster.WireError{{Name: "remote storage", Err: tier.ErrUnavailable}},
}

// Remote returns the node's remote storage.
func (m *Manager) Remote() *tier.Service { return m.remote }

func (m *Manager) newRemote() *tier.Service {
	return tier.New(tier.Options{
		Config: m.o.Remote, Clock: m.o.Clock, Logger: m.o.Logger, Manual: m.o.Manual,
		Partitions: m.remotePartitions, RetiredAreas: m.retiredAreas, ForgetArea: m.forgetArea,
	})
}

func (m *Manager) startRemote() {
	if len(m.Image().RetiredAreas()) > 0 {
		m.remote.Activate()
	}
	m.remote.Start()
	probeMethod.Handle(m.peers, func(ctx context.Context, r *probeRequest) (struct{}, error) {
		if m.o.Manual {
			ctx = context.WithoutCancel(ctx)
		}
		return struct{}{}, m.remote.AnswerProbe(ctx, m.ClusterID(), r.Token)
	})
}

func (m *Manager) remotePartitions() (all []*tier.Partition) {
	for _, p := range m.partitions() {
		if remote := p.Remote(); remote != nil {
			all = append(all, remote)
		}
	}
	return all
}

// retiredAreas leaves the purges of a cluster to its controller. Two at once would be harmless.
func (m *Manager) retiredAreas() []string {
	if m.broker != nil && m.broker.View().Controller() != m.o.NodeID {
		return nil
	}
	return m.Image().RetiredAreas()
}

func (m *Manager) forgetArea(_ context.Context, area string) error {
	return m.change(false, func(*metadata.Image) (metadata.Command, error) {
		return metadata.Command{ForgetArea: &metadata.ForgetArea{Area: area}}, nil
	}, nil)
}

// prepareRemote must succeed before a topic turns tiering on. It checks that all running brokers
// can use one store. The caller must hold no lock.
func (m *Manager) prepareRemote(ctx context.Context) error {
	if m.o.Remote.Open == nil {
		return metadata.ErrNoRemoteStorage
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := m.remote.Probe(ctx, m.ClusterID(), usedArea(m.Image()), func(token string) error {
		return m.probeOthers(ctx, token)
	})
	if err != nil {
		return fmt.Errorf("%w: %s=true: %s", metadata.ErrInvalidConfig,
			metadata.ConfigRemoteStorageEnable, err.Error())
	}
	return nil
}

// usedArea returns the area of a tiered topic, or "". The operator may have deleted a retired one.
func usedArea(image *metadata.Image) string {
	for t := range image.EachTopic() {
		if t.Config.Remote.IsEnabled {
			return metadata.RemoteArea(image.ClusterID(), t)
		}
	}
	return ""
}

func (m *Manager) probeOthers(ctx context.Context, token string) error {
	nodes, _ := m.peers.Running(cluster.Alive)
	requests := cluster.ToAll(nodes, &probeRequest{token})
	delete(requests, m.o.NodeID)
	for _, r := range probeMethod.Each(m.peers, requests).Wait(ctx) {
		if r.Err != nil {
			return fmt.Errorf("broker %d: %w", r.Node, r.Err)
		}
	}
	return nil
}

// errNeedsProbe interrupts a valid change of configs, so that prepareRemote runs without a lock.
var errNeedsProbe = errors.New("the remote storage has not been probed")

// prepareSpecs returns a copy of specs in which each new tiered topic has the result of one probe.
// An application that creates its existing topics at each start does not wait for the store.
func (m *Manager) prepareSpecs(
	ctx context.Context, specs []TopicSpec, validateOnly bool,
) []TopicSpec {
	prepare := sync.OnceValue(func() error { return m.prepareRemote(ctx) })
	specs = slices.Clone(specs)
	for i, spec := range specs {
		isTiered := metadata.EnablesRemote(spec.Configs[metadata.ConfigRemoteStorageEnable])
		if isTiered && m.Image().Topic(spec.Name) == nil {
			specs[i].remoteErr = prepare()
		}
	}
	return specs
}
