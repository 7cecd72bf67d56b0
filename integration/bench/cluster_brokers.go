package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// clusterSize is the number of brokers, and of the copies of each partition.
const clusterSize = 3

// Bounds of waiting for a cluster to settle. Three of Java that start on a busy machine are slow.
const (
	settledMax   = 2 * time.Minute
	settledEvery = 100 * time.Millisecond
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

// votersOf lists addresses with node ids from 1, as both servers take them.
func votersOf(addrs []string) string {
	voters := make([]string, len(addrs))
	for i, addr := range addrs {
		voters[i] = fmt.Sprintf("%d@%s", i+1, addr)
	}
	return strings.Join(voters, ",")
}

// startCluster starts brokers together, for none is ready without the others.
func (b *bench) startCluster(s server, r row) (*target, error) {
	peers, err := freeAddrs(clusterSize)
	if err != nil {
		return nil, err
	}
	brokers := make([]*target, clusterSize)
	for i := range brokers {
		if brokers[i], err = b.prepare(s, r, i+1, peers); err != nil {
			return nil, err
		}
	}
	t := &target{server: s, addr: brokers[0].addr, dir: brokers[0].dir, brokers: []*target{}}
	for _, n := range brokers {
		if n.Process, err = n.launch.Begin(); err != nil {
			return nil, errors.Join(err, killAndRemove(t))
		}
		t.brokers = append(t.brokers, n)
	}
	if _, err := t.awaitSettled(context.Background()); err != nil {
		return nil, errors.Join(err, killAndRemove(t))
	}
	return t, nil
}

// awaitSettled waits until each broker names all brokers, and has every partition of the topics in
// sync and with its preferred leader: copies and hand-overs must not run into a measurement.
func (t *target) awaitSettled(ctx context.Context, topics ...string) (m leaders, err error) {
	ctx, cancel := context.WithTimeout(ctx, settledMax)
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
			if m, err = settledAt(n.addr, topics); err != nil {
				err = fmt.Errorf("the cluster has not settled: node %d: %w", i+1, err)
				break
			}
		}
		if err == nil {
			return m, nil
		}
		if waitErr := wait(ctx, settledEvery); waitErr != nil {
			return m, errors.Join(err, waitErr)
		}
	}
}

// settledAt asks one broker, and returns the controller and the leaders that it names.
func settledAt(addr string, topics []string) (m leaders, err error) {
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
	answer, err := c.Do(req)
	if err = errors.Join(err, c.Close()); err != nil {
		return m, err
	}
	return settled(answer.(*kmsg.MetadataResponse))
}

func settled(answer *kmsg.MetadataResponse) (l leaders, err error) {
	if len(answer.Brokers) != clusterSize {
		return l, fmt.Errorf("it names %d of %d brokers", len(answer.Brokers), clusterSize)
	}
	l = leaders{metadata: answer.ControllerID, of: map[int32][]int32{}}
	for _, topic := range answer.Topics {
		if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
			return l, err
		}
		for _, p := range topic.Partitions {
			if len(p.ISR) != clusterSize || p.Leader != p.Replicas[0] {
				return l, fmt.Errorf("partition %d has leader %d, replicas %v, in sync %v", p.Partition,
					p.Leader, p.Replicas, p.ISR)
			}
			l.of[p.Leader] = append(l.of[p.Leader], p.Partition)
		}
	}
	return l, nil
}

// leaders says who leads the metadata, and which partitions of a topic each node leads.
type leaders struct {
	metadata int32
	of       map[int32][]int32
}
