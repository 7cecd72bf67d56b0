package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// clusterSize is the replication factor, and the number of brokers unless a row sets another.
const clusterSize = 3

// The timeout and polling interval for a cluster or group to become stable. The timeout allows for
// three JVMs starting on a busy machine.
const (
	stableTimeout   = 2 * time.Minute
	stablePollEvery = 100 * time.Millisecond
)

func freeAddrs(n int) (addrs []string, err error) {
	for range n {
		addr, err := harness.FreeAddr()
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, addr)
	}
	return addrs, nil
}

// startCluster starts the first brokers concurrently, because none becomes ready without a quorum.
// In a cluster that is too large for all brokers to be voters, the others join them.
func (b *bench) startCluster(s server, r row) (*target, error) {
	const votersMax = 5
	peers, err := freeAddrs(min(cmp.Or(r.brokers, clusterSize), votersMax))
	if err != nil {
		return nil, err
	}
	brokers := make([]*target, len(peers))
	for i := range brokers {
		brokers[i], err = b.prepare(s, r, i+1, peers)
		if err != nil {
			return nil, err
		}
	}
	t := &target{
		server: s, addr: brokers[0].addr, dir: brokers[0].dir, peer: peers[0], brokers: []*target{},
	}
	for _, n := range brokers {
		n.Process, err = n.launch.Spawn()
		if err != nil {
			return nil, errors.Join(err, killAndRemove(t))
		}
		t.brokers = append(t.brokers, n)
	}
	_, err = t.awaitStable(context.Background())
	for err == nil && len(t.brokers) < r.brokers {
		if err = b.join(t); err == nil {
			_, err = t.awaitStable(context.Background())
		}
	}
	if err != nil {
		return nil, errors.Join(err, killAndRemove(t))
	}
	return t, nil
}

// awaitStable waits until every broker reports all brokers, and a full ISR and the preferred leader
// for every partition of the topics. This keeps replica catch-up and leadership transfers out of
// the measurements.
func (t *target) awaitStable(ctx context.Context, topics ...string) (m leaders, err error) {
	ctx, cancel := context.WithTimeout(ctx, stableTimeout)
	defer cancel()
	for {
		for i, n := range t.brokers {
			select {
			case <-n.Exited():
				return m, fmt.Errorf("node %d: %w\n%s", i+1, harness.ErrExited, n.Logs())
			default:
			}
		}
		for i, n := range t.brokers {
			if m, err = queryLeaders(n.addr, len(t.brokers), topics); err != nil {
				err = fmt.Errorf("the cluster is not stable: node %d: %w", i+1, err)
				break
			}
		}
		if err == nil {
			return m, nil
		}
		if waitErr := wait(ctx, stablePollEvery); waitErr != nil {
			return m, errors.Join(err, waitErr)
		}
	}
}

// queryLeaders returns the leaders in one broker's metadata, or an error if the cluster is not
// stable.
func queryLeaders(addr string, brokers int, topics []string) (m leaders, err error) {
	const version = 9
	c, err := harness.Dial(addr)
	if err != nil {
		return m, err
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.Topics = version, []kmsg.MetadataRequestTopic{}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := c.Do(req)
	if err = errors.Join(err, c.Close()); err != nil {
		return m, err
	}
	return stableLeaders(resp.(*kmsg.MetadataResponse), brokers)
}

func stableLeaders(resp *kmsg.MetadataResponse, brokers int) (l leaders, err error) {
	if len(resp.Brokers) != brokers {
		return l, fmt.Errorf("the metadata lists %d of %d brokers", len(resp.Brokers), brokers)
	}
	l = leaders{metadata: resp.ControllerID, byNode: map[int32][]int32{}}
	for _, topic := range resp.Topics {
		if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
			return l, err
		}
		for _, p := range topic.Partitions {
			if len(p.ISR) != clusterSize || p.Leader != p.Replicas[0] {
				return l, fmt.Errorf("partition %d has leader %d, replicas %v, ISR %v", p.Partition,
					p.Leader, p.Replicas, p.ISR)
			}
			l.byNode[p.Leader] = append(l.byNode[p.Leader], p.Partition)
		}
	}
	return l, nil
}

// leaders holds the node ID of the metadata leader, and the partitions that each node leads.
type leaders struct {
	metadata int32
	byNode   map[int32][]int32
}
