package faults

import (
	"fmt"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// This file has the scenarios that kill, stop or freeze a broker process.

func killAny(w *world) {
	for range *rounds {
		time.Sleep(upTo(w, 2*workload.CommitEvery))
		w.killAndRestart(w.Leader(workload.Events, upTo[int32](w, workload.Partitions)))
	}
}

// killAll kills all brokers and restarts two of them first. These must have every record that the
// third acknowledged.
func killAll(w *world) {
	last := w.Leader(workload.Events, 0)
	for _, s := range w.Brokers {
		w.Must(syscall.Kill(s.Process().Pid(), syscall.SIGKILL))
	}
	for _, s := range w.Brokers {
		s.AwaitExit(*timeout)
	}
	w.LogStep("all are killed, and all but broker %d start", last)
	for _, node := range othersThan(last) {
		w.Broker(node).Spawn()
	}
	for _, node := range othersThan(last) {
		w.Broker(node).AwaitUp()
	}
	w.AwaitProgress()
	w.Broker(last).Up()
}

// freezeLeader freezes a leader until well after the failover, and resumes it with a produce
// request waiting in its socket.
func freezeLeader(w *world) {
	node := w.Leader(workload.Events, 0)
	conn := w.dial(node)
	w.LogStep("broker %d is frozen", node)
	w.Broker(node).Pause()
	until := time.Now().Add(*hold)
	w.AwaitProgress()
	time.Sleep(time.Until(until))
	result := w.sendStray(conn)
	w.Broker(node).Resume()
	// The broker may accept the record if it is the leader again. The oracles then require that
	// record.
	w.LogStep("the broker resumed and responded: %v", result())
}

func restartInTurn(w *world) {
	for round := range *rounds {
		node := nodes[round%len(nodes)]
		w.LogStep("broker %d is stopped", node)
		w.Broker(node).Stop()
		w.Broker(node).Up()
		w.AwaitHealthy()
	}
	w.Await(func() error {
		leads := map[int32]int{}
		for partition := range int32(workload.Partitions) {
			leads[w.Leader(workload.Events, partition)]++
		}
		if len(leads) < len(nodes) {
			return fmt.Errorf("not all brokers lead again; partitions by leader: %v", leads)
		}
		return nil
	})
}

// wipeDisk wipes one broker's disk. It then kills another broker, so that the quorum depends on the
// rebuilt replicas.
func wipeDisk(w *world) {
	node := w.Controller()
	w.LogStep("broker %d loses its disk", node)
	w.Broker(node).Kill()
	w.Broker(node).Wipe()
	w.Broker(node).Up()
	w.AwaitHealthy()
	w.killAndRestart(othersThan(node)[0])
}

func (w *world) dial(node int32) *harness.Conn {
	w.Helper()
	conn, err := harness.DialTimeout(w.Broker(node).Addr(), *timeout)
	w.Must(err)
	w.Cleanup(func() { _ = conn.Close() })
	_, err = conn.Do(kmsg.NewPtrApiVersionsRequest()) // Make sure that the broker has accepted the connection.
	w.Must(err)
	return conn
}

func (w *world) produceRequest(topic string, b harness.Batch) *kmsg.ProduceRequest {
	w.Helper()
	raw, err := b.Encode()
	w.Must(err)
	return harness.ProduceRequest(topic, raw, workload.RequestTimeout)
}

// sendStray sends a record for partition 0 of events over conn, whether or not that broker is the
// leader. The returned function waits for the response.
func (w *world) sendStray(conn *harness.Conn) func() error {
	value, onAck := w.Tracker.AddStray()
	w.Must(conn.Send(w.produceRequest(workload.Events, harness.PlainBatch(workload.DueIn(0), harness.Record(value)))))
	return func() error {
		resp, err := conn.Receive()
		w.Must(err)
		p := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if p.ErrorCode == 0 {
			onAck(p.BaseOffset)
		}
		return kerr.ErrorForCode(p.ErrorCode)
	}
}
