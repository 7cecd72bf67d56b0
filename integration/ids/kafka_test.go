package ids

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// This file is a Kafka client that does what libraries hide: it abandons requests, loses responses, and tells when
// each request began.

const (
	triesMax                     = 12
	transactionalBit, controlBit = 0x10, 0x20
)

// versions are the last ones without topic IDs and implicit transactions, except for those of share groups.
var versions = map[kmsg.Key]int16{
	kmsg.Produce: 9, kmsg.Fetch: 12, kmsg.Metadata: 12, kmsg.FindCoordinator: 3, kmsg.InitProducerID: 4,
	kmsg.AddPartitionsToTxn: 3, kmsg.EndTxn: 3, kmsg.ShareFetch: 1, kmsg.ShareAcknowledge: 1,
	kmsg.CreateTopics: 7, kmsg.CreatePartitions: 3, kmsg.DeleteRecords: 2, kmsg.ShareGroupHeartbeat: 1,
}

func write(conn net.Conn, request kmsg.Request) error {
	request.SetVersion(versions[kmsg.Key(request.Key())])
	_, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("ids")).AppendRequest(nil, request, 0))
	return err
}

func read(conn net.Conn, response kmsg.Response) error {
	const headerBytes = 5 // the correlation ID, and no tags
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(conn, frame); err != nil {
		return err
	}
	response.SetVersion(versions[kmsg.Key(response.Key())])
	return response.ReadFrom(frame[headerBytes:])
}

func exchange(conn net.Conn, request kmsg.Request, response kmsg.Response) error {
	if err := write(conn, request); err != nil {
		return err
	}
	return read(conn, response)
}

// ask sends one request to a node, whose ID is 1 or more.
func (r *run) ask(node int32, timeout time.Duration, request kmsg.Request, response kmsg.Response) error {
	conn, err := r.connect(r.kafkaAddrs[node-1], timeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	return exchange(conn, request, response)
}

func (r *run) anyNode(rng *rand.Rand) int32 { return 1 + rng.Int32N(int32(len(r.kafkaAddrs))) }

func (r *run) describeTopic(node int32, name string) (*kmsg.MetadataResponseTopic, error) {
	var m kmsg.MetadataResponse
	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	if err := r.ask(node, requestMax, request, &m); err != nil {
		return nil, err
	}
	return &m.Topics[0], kerr.ErrorForCode(m.Topics[0].ErrorCode)
}

// leader returns the leader in the opinion of any broker.
func (r *run) leader(rng *rand.Rand, partition int32) (int32, error) {
	return r.leaderIn(rng, topic, partition)
}

func (r *run) leaderIn(rng *rand.Rand, name string, partition int32) (int32, error) {
	t, err := r.describeTopic(r.anyNode(rng), name)
	if err != nil {
		return 0, err
	}
	for _, p := range t.Partitions {
		if p.Partition == partition && p.Leader > 0 {
			return p.Leader, nil
		}
	}
	return 0, kerr.LeaderNotAvailable
}

// retry makes a few tries, unless the error is final.
func retry(try func() error) (err error) {
	for i := range triesMax {
		if err = try(); err == nil || errors.Is(err, errAbandoned) || errors.Is(err, kerr.OutOfOrderSequenceNumber) {
			break
		}
		time.Sleep(time.Duration(1+i*i) * 10 * time.Millisecond)
	}
	return err
}

var errAbandoned = errors.New("abandoned")

// producer is idempotent, or transactional if it has that ID.
type producer struct {
	*run
	transactionalID string
	isReady         bool
	id              int64
	epoch           int16
	sequences       [partitionsMax]int32
	// isKnown is set once the partition has acknowledged a batch. Before that, it accepts any sequence number.
	isKnown [partitionsMax]bool
}

// askCoordinator sends a request to the transaction coordinator. code returns the response's error code.
func (p *producer) askCoordinator(
	rng *rand.Rand, timeout time.Duration, request kmsg.Request, response kmsg.Response, code func() int16,
) error {
	node := p.anyNode(rng)
	if p.transactionalID != "" {
		var found kmsg.FindCoordinatorResponse
		find := &kmsg.FindCoordinatorRequest{CoordinatorKey: p.transactionalID, CoordinatorType: 1}
		if err := errors.Join(p.ask(node, requestMax, find, &found), kerr.ErrorForCode(found.ErrorCode)); err != nil {
			return err
		}
		node = found.NodeID
	}
	if err := p.ask(node, timeout, request, response); err != nil {
		return err
	}
	return kerr.ErrorForCode(code())
}

// initialize begins new sequences, and ends an open transaction.
func (p *producer) initialize(rng *rand.Rand) error {
	request := kmsg.NewPtrInitProducerIDRequest()
	request.TransactionTimeoutMillis = 60_000
	if p.transactionalID != "" {
		request.TransactionalID = &p.transactionalID
	}
	var got kmsg.InitProducerIDResponse
	err := p.askCoordinator(rng, requestMax, request, &got, func() int16 { return got.ErrorCode })
	*p = producer{
		run: p.run, transactionalID: p.transactionalID, isReady: err == nil,
		id: got.ProducerID, epoch: got.ProducerEpoch,
	}
	return err
}

// batch is a produce request with its operations.
type batch struct {
	request *kmsg.ProduceRequest
	steps   []step
}

func (p *producer) newBatch(rng *rand.Rand, door string, partition int32) batch {
	var steps []step
	for range 1 + rng.IntN(2) {
		steps = append(steps, p.next(rng, door, partition, false))
	}
	if p.has(plainRecords) && p.allowsPlain(door) && chance(rng, 40) {
		steps = append(steps, p.heldAndPlain(rng, door, partition)...)
	}
	return p.batchOf(partition, steps...)
}

func (p *producer) batchOf(partition int32, steps ...step) batch {
	b := batch{&kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 4000}, steps}
	raw := harness.Batch{
		ProducerID: p.id, Epoch: p.epoch, Sequence: p.sequences[partition], Timestamp: time.Now().UnixMilli(),
	}
	if p.transactionalID != "" {
		raw.Attributes, b.request.TransactionID = transactionalBit, &p.transactionalID
	}
	for _, s := range steps {
		record := kmsg.Record{Value: []byte(s.payload)}
		if s.key != "" {
			record.Key = []byte(s.key)
		}
		for name, value := range s.headers() {
			record.Headers = append(record.Headers, kmsg.Header{Key: name, Value: []byte(value)})
		}
		raw.Records = append(raw.Records, record)
		p.sequences[partition]++
	}
	records, _ := raw.Encode() // Only compression can fail.
	b.request.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records}},
	}}
	return b
}

// send makes one try with all batches in flight, and returns those after the last acknowledged one. Like
// librdkafka, it never repeats a batch if a later one has succeeded.
func (p *producer) send(
	rng *rand.Rand, timeout time.Duration, partition int32, batches []batch, onAck func(...step),
) (rest []batch, _ error) {
	node, err := p.leader(rng, partition)
	if err != nil {
		return batches, err
	}
	conn, err := p.connect(p.kafkaAddrs[node-1], timeout)
	if err != nil {
		return batches, err
	}
	var writing sync.WaitGroup
	defer writing.Wait()
	defer conn.Close()
	writing.Go(func() { // A simulated connection has no buffer, so a response can hold up the next request.
		for _, b := range batches {
			_ = write(conn, b.request) // Reading fails too.
		}
	})
	rest = batches
	for i, b := range batches {
		var response kmsg.ProduceResponse
		if err := read(conn, &response); err != nil {
			return rest, err
		}
		if code := response.Topics[0].Partitions[0].ErrorCode; code == 0 {
			onAck(b.steps...)
			rest, err, p.isKnown[partition] = batches[i+1:], nil, true
		} else if err == nil {
			err = kerr.ErrorForCode(code)
		}
	}
	return rest, err
}

func (p *producer) produce(rng *rand.Rand) {
	if !p.isReady && p.initialize(rng) != nil {
		return
	}
	partition := p.pickPartition(rng)
	batches := []batch{p.newBatch(rng, "header", partition)}
	if p.isKnown[partition] && chance(rng, 40) {
		batches = append(batches, p.newBatch(rng, "header", partition))
	}
	p.deliver(rng, partition, batches)
}

// deliver sends the batches until they are acknowledged or abandoned.
func (p *producer) deliver(rng *rand.Rand, partition int32, batches []batch) {
	for _, b := range batches {
		p.invoke(fmt.Sprintf("producer %d.%d/%d", p.id, p.epoch, partition), b.steps...)
	}
	if chance(rng, 10) { // The responses are lost, and other clients use the IDs before the retry.
		_, _ = p.send(rng, requestMax, partition, batches, func(...step) {})
		time.Sleep(between(rng, 0, time.Second))
	}
	err := retry(func() (err error) {
		timeout := p.timeout(rng)
		if batches, err = p.send(rng, timeout, partition, batches, p.acknowledge); err != nil && timeout < requestMax {
			return errAbandoned
		}
		return err
	})
	// If the sequence goes on after an abandoned batch, the next acknowledgement implies it.
	goesOn := errors.Is(err, errAbandoned) && p.isKnown[partition] && chance(rng, 70)
	p.isReady = err == nil || goesOn
}

func (p *producer) transact(rng *rand.Rand) {
	if !p.isReady && p.initialize(rng) != nil {
		return
	}
	p.isReady = false
	x := p.newTransaction()
	for range 1 + rng.IntN(2) {
		if p.sendInTransaction(rng, x) != nil {
			return
		}
	}
	time.Sleep(between(rng, 0, raceWaitMax))
	request := &kmsg.EndTxnRequest{
		TransactionalID: p.transactionalID, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: chance(rng, 75),
	}
	tries := 0
	end := func() error {
		var got kmsg.EndTxnResponse
		tries++
		timeout := p.timeout(rng)
		err := p.askCoordinator(rng, timeout, request, &got, func() int16 { return got.ErrorCode })
		if err != nil && timeout < requestMax {
			return errAbandoned
		}
		return err
	}
	var err error
	if request.Commit {
		err = x.commit(func() error { return retry(end) })
	} else {
		err = retry(end)
	}
	p.isReady = err == nil && tries == 1 // A new epoch keeps a late try from ending the next transaction.
}

func (p *producer) sendInTransaction(rng *rand.Rand, x *transaction) error {
	partition := p.pickPartition(rng)
	request := &kmsg.AddPartitionsToTxnRequest{
		TransactionalID: p.transactionalID, ProducerID: p.id, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{partition}}},
	}
	if err := retry(func() error {
		var got kmsg.AddPartitionsToTxnResponse
		code := func() int16 { return got.Topics[0].Partitions[0].ErrorCode }
		return p.askCoordinator(rng, requestMax, request, &got, code)
	}); err != nil {
		return err
	}
	batches := []batch{p.newBatch(rng, "transaction", partition)}
	x.add(partition, batches[0].steps...)
	return retry(func() error {
		_, err := p.send(rng, requestMax, partition, batches, func(...step) {})
		return err
	})
}
