package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// The number of messages that the NATS client keeps in flight. When the server syncs every
// message, the client times out with the larger window.
const (
	natsWindow     = 4000
	natsSyncWindow = 1000
)

// natsAccepted and natsDelivered mirror the JSON output of integration/nats.
type natsAccepted struct {
	Records int64         `json:"records"`
	Elapsed time.Duration `json:"elapsed"`
}

type natsDelivered struct {
	Records int           `json:"records"`
	Min     time.Duration `json:"min"`
	P50     time.Duration `json:"p50"`
	P99     time.Duration `json:"p99"`
	Max     time.Duration `json:"max"`
	Took    time.Duration `json:"took"`
	Overran time.Duration `json:"overran"`
}

// natsBinary returns the path of the integration/nats binary, and builds it on first use.
func (b *bench) natsBinary() (string, error) {
	if b.nats != "" {
		return b.nats, nil
	}
	root, err := harness.ModuleRoot()
	if err != nil {
		return "", fmt.Errorf("find integration/nats (-nats=false leaves NATS out): %w", err)
	}
	path := filepath.Join(b.dir, "nats")
	cmd := exec.Command("go", "build", "-o", path, ".")
	cmd.Dir = filepath.Join(root, "integration", "nats")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s (-nats=false leaves NATS out): %w\n%s", cmd.Dir, err, out)
	}
	b.nats = path
	return path, nil
}

// callNATS runs one command of the NATS client and decodes its output. It returns the CPU time that
// the server and the client used.
func (b *bench) callNATS(
	ctx context.Context, t *target, into any, command string, args ...string,
) (usage, error) {
	before, err := harness.CPU(t.Pid())
	if err != nil {
		return usage{}, err
	}
	window := natsWindow
	if t.syncs {
		window = natsSyncWindow
	}
	args = append([]string{command, t.addr, "-window", strconv.Itoa(window)}, args...)
	cmd := exec.CommandContext(ctx, b.nats, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return usage{}, fmt.Errorf("nats %s: %w\n%s", command, err, &stderr)
	}
	if err := json.Unmarshal(out, into); err != nil {
		return usage{}, fmt.Errorf("decode the output of nats %s: %w", command, err)
	}
	after, err := harness.CPU(t.Pid())
	return usage{
		cpu:    after - before,
		client: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(),
	}, err
}

// natsProduce publishes to NATS at full speed for as long as measureProduce does.
func (b *bench) natsProduce(ctx context.Context, t *target, c produceCase) (sample, error) {
	var a natsAccepted
	u, err := b.callNATS(ctx, t, &a, "accept", "-size", strconv.Itoa(c.size),
		"-plain="+strconv.FormatBool(c.headers == nil),
		"-seconds", fmt.Sprint((b.warmUp() + b.length()).Seconds()))
	if err == nil { // An empty fill deletes the messages, outside the measurement.
		_, err = b.callNATS(ctx, t, &natsAccepted{}, "fill", "-records", "0")
	}
	return sample{records: float64(a.Records), elapsed: a.Elapsed, used: u}, err
}

// natsConsume fills a stream, reads it twice and measures the second read. It uses fewer records
// than runConsume gives other servers, because NATS is slower.
func (b *bench) natsConsume(ctx context.Context, t *target, size int) (sample, error) {
	const perSecond = 100_000
	var a natsAccepted
	records := strconv.Itoa(int(perSecond * b.seconds))
	u, err := b.callNATS(ctx, t, &a, "fill", "-plain", "-records", records, "-size",
		strconv.Itoa(size))
	flushDisk()
	for pass := 0; pass < 2 && err == nil; pass++ {
		u, err = b.callNATS(ctx, t, &a, "consume", "-records", records)
	}
	return sample{records: float64(a.Records), elapsed: a.Elapsed, used: u}, err
}

// natsLateness measures the lateness of a load on NATS.
func (b *bench) natsLateness(ctx context.Context, t *target, l dueLoad) (latencyStats, error) {
	var d natsDelivered
	u, err := b.callNATS(ctx, t, &d, "deliver",
		"-records", strconv.Itoa(l.records), "-rate", strconv.Itoa(l.rate), "-lead", l.lead.String())
	if err == nil && d.Overran > 0 {
		err = overrun{d.Overran}
	}
	return latencyStats{
		records: d.Records, min: d.Min, p50: d.P50, p99: d.P99, max: d.Max,
		took: d.Took, used: u,
	}, err
}
