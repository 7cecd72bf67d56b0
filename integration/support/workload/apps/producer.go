package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/integration/support/workload/drivers"
)

const (
	// A burst is several batches for one partition. batchGap exceeds each library's linger time, so
	// that a batch is usually sent while its predecessor is in flight.
	burstBatches, batchGap = 3, 12 * time.Millisecond
	// The longest pauses between steps. To save CPU time, most steps outside a rush send one record.
	rushPause, calmPause = 400 * time.Millisecond, 2 * time.Second
	calmBurstEvery       = 5
	outstandingMax       = 60
	abortEvery           = 4
	// staleMax is how outdated the metadata may be that a broker gives to a new client.
	staleMax = 2 * time.Second
)

// producer is an application that sends bursts to its fleet's partitions in turn.
type producer struct {
	*Fleet
	profile
	number   int
	settings drivers.Settings
	client   drivers.Producer // nil while closed
	rng      *rand.Rand
	reports  chan error // has a report for each of the unawaited records
	// unawaited is at most outstandingMax and one step's records.
	unawaited int

	// Load.mu guards the fields below.
	ledger
	informed map[int32]time.Time // see operation
	claimed  string              // a message ID for the next batch; see Load.Claim
}

// run sends until the fleet leaves. With isPrepared, it sends one record and waits for a rush.
func (p *producer) run(isPrepared bool) {
	defer p.close()
	if isPrepared {
		_, rush := p.load.pace()
		for p.stays.Err() == nil && p.step(true, func() { p.ping(0) }) != nil {
			p.pause(time.Now())
		}
		select {
		case <-rush:
		case <-p.stays.Done():
		}
	}
	for n := 1; p.stays.Err() == nil; n++ {
		began := time.Now()
		// Each step reports its own errors.
		isRush, _ := p.load.pace()
		switch {
		case !isRush && p.rng.IntN(calmBurstEvery) > 0:
			_ = p.step(true, func() { p.ping(n) })
		case p.mode == drivers.Transactional:
			_ = p.step(!isRush || n%abortEvery != 0, func() { p.burst(n); p.ping(n + 1) })
		default:
			_ = p.step(true, func() { p.burst(n) })
		}
		p.pause(began)
	}
	_ = p.awaitReports(0) // The errors have been reported.
}

// pause counts from the start of the last step, so that it adds nothing to a wait for the brokers.
func (p *producer) pause(began time.Time) {
	isRush, rush := p.load.pace()
	longest := calmPause
	if isRush {
		longest = rushPause
	}
	select {
	case <-time.After(longest - time.Duration(p.rng.Int64N(int64(longest/2))) - time.Since(began)):
	case <-rush:
	case <-p.stays.Done():
	}
}

func (p *producer) open() error {
	if p.client != nil {
		return nil
	}
	client, err := p.library.Producer(p.settings, p.mode)
	if err != nil {
		return err
	}
	p.client = client
	if p.mode == drivers.Transactional {
		return p.call(drivers.Init)
	}
	return nil
}

func (p *producer) close() {
	if p.client != nil {
		p.client.Close()
		p.client = nil
	}
}

// step calls send, in a transaction if the producer has them.
func (p *producer) step(commits bool, send func()) error {
	err := p.open()
	if err == nil && p.mode != drivers.Transactional {
		send()
		return p.awaitReports(outstandingMax)
	}
	if err == nil {
		err = p.transact(commits, send)
	}
	if err != nil {
		p.load.recordError(p, err)
		p.close()
		if err := p.open(); err != nil { // The successor ends the open transaction.
			p.load.recordError(p, err)
			p.close()
		}
	}
	return err
}

// transact runs one transaction, and aborts it as soon as a record fails. librdkafka may hold
// back the other reports until then.
func (p *producer) transact(commits bool, send func()) error {
	if err := p.call(drivers.Begin); err != nil {
		return err
	}
	first := len(p.operations)
	send()
	var failed error
	for failed == nil && p.unawaited > 0 {
		failed = p.awaitReports(p.unawaited - 1)
	}
	end, result := drivers.Abort, discarded
	if commits && failed == nil {
		end, result = drivers.Commit, stored
	}
	err := p.call(end)
	_ = p.awaitReports(0) // The errors have been reported.
	if err != nil && end == drivers.Commit {
		result = uncertain
	}
	p.load.mu.Lock()
	defer p.load.mu.Unlock()
	for _, o := range p.operations[first:] {
		o.outcome, o.begins = result, p.operations[first]
	}
	if p.library.Name() == drivers.Librdkafka {
		// This producer must be replaced. It would keep its epoch and skip the refused sequence
		// numbers, and its next record for that partition would wait for the transaction's timeout.
		return cmp.Or(err, failed)
	}
	return err
}

func (p *producer) call(step drivers.Step) error {
	report := make(chan error, 1)
	p.client.Transact(step, func(_ int64, err error) { report <- err })
	if err := receive(p.waits, report); err != nil {
		return fmt.Errorf("%s: %w", step, err)
	}
	return nil
}

// awaitReports waits until at most the given number of records lack a report.
func (p *producer) awaitReports(left int) (err error) {
	for ; p.unawaited > left; p.unawaited-- {
		err = errors.Join(err, receive(p.waits, p.reports))
	}
	return err
}

func receive(ctx context.Context, reports <-chan error) error {
	select {
	case err := <-reports:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *producer) partitionAt(n int) int32 { return p.partitions[(p.number+n)%len(p.partitions)] }

func (p *producer) ping(n int) { p.send(p.partitionAt(n), operation{kind: plain}) }

// burst sends a random mix to one partition. Its first reminder is cancelled or replaced at once.
func (p *producer) burst(n int) {
	partition := p.partitionAt(n)
	p.load.mu.Lock()
	claimed := p.claimed
	p.claimed = ""
	p.load.mu.Unlock()
	if claimed != "" {
		p.send(partition, operation{kind: message, messageID: claimed})
	}
	first, endsIn := p.send(partition, operation{kind: reminder}), p.rng.IntN(2*burstBatches-1)
	for batch := range burstBatches {
		if batch == (endsIn+1)/2 {
			end := []kind{cancellation, cancellation, reminder}[p.rng.IntN(3)]
			p.send(partition, operation{kind: end, ends: first})
		}
		mix := []kind{plain, plain, plain, scheduled, message, reminder}
		o := p.send(partition, operation{kind: mix[p.rng.IntN(len(mix))]})
		if o.kind == message {
			p.send(p.partitionAt(n-1), operation{kind: message, messageID: o.messageID, Write: o.Write})
		}
		if batch == burstBatches-1 {
			p.send(partition, operation{kind: plain}) // Each burst gives the consumers something.
		}
		time.Sleep(batchGap)
	}
}

// send completes an operation, adds it to the ledger, and hands it to the library.
func (p *producer) send(partition int32, o operation) *operation {
	o.Key = cmp.Or(o.Key, history.Key{Producer: p.number, Number: len(p.operations)})
	o.Partition, o.sent = partition, time.Now()
	if o.kind == scheduled {
		o.DueMs = workload.DueIn(workload.Ahead)
	}
	if o.kind == message {
		o.messageID = cmp.Or(o.messageID, idOf(o.Key))
	}
	p.load.mu.Lock()
	o.informed = cmp.Or(p.informed[partition], p.joined.Add(-p.staleness))
	p.operations = append(p.operations, &o)
	p.load.mu.Unlock()
	p.unawaited++
	p.client.Send(o.record(p.topic), func(offset int64, err error) {
		p.recordReport(&o, offset, err)
		p.reports <- err
	})
	return &o
}

func (p *producer) recordReport(o *operation, offset int64, err error) {
	result := stored
	if err != nil {
		result = p.load.recordError(p, err)
	}
	p.load.mu.Lock()
	defer p.load.mu.Unlock()
	o.reported, o.offset, o.hasFailed = time.Now(), offset, err != nil
	if p.mode != drivers.Transactional {
		o.outcome = result
	}
	if err == nil {
		p.informed[o.Partition] = o.sent
	}
}

// progress returns when the producer sent its newest stored record that follows no outstanding one,
// and when it sent its oldest outstanding record. Either time may be zero.
func (l *ledger) progress() (newestStored, oldestOutstanding time.Time) {
	for _, o := range l.operations {
		if o.outcome == outstanding {
			return newestStored, o.sent
		}
		if o.outcome == stored {
			newestStored = o.sent
		}
	}
	return newestStored, time.Time{}
}
