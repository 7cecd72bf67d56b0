package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const (
	witnessInterval = 4 * time.Millisecond
	witnessBytes    = 4096
)

// witness measures the machine without the server. Like a produce request, each of its rounds
// needs a processor and then a sync of the server's disk. A virtual machine's host can withhold
// either for hundreds of milliseconds.
type witness struct {
	dir    string // on the server's disk
	rounds []wait // from the time when a round was due; read them after run has returned
}

// run takes measurements until ctx ends.
func (w *witness) run(ctx context.Context) (err error) {
	file, err := os.Create(filepath.Join(w.dir, "witness"))
	if err != nil {
		return fmt.Errorf("create the witness's file: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	page := make([]byte, witnessBytes)
	for {
		due := time.Now().Add(witnessInterval)
		if !pause(ctx, witnessInterval) {
			return nil
		}
		if _, err := file.WriteAt(page, 0); err != nil {
			return fmt.Errorf("write the witness's file: %w", err)
		}
		if err := file.Sync(); err != nil {
			return fmt.Errorf("sync the witness's file: %w", err)
		}
		w.rounds = append(w.rounds, wait{due, time.Since(due)})
	}
}

// stallsOf returns the times in which the witness's rounds took longer than the baseline allows.
func stallsOf(rounds []wait, baseline span) (stalls []span) {
	usual := baseline.in(rounds)
	if len(usual) == 0 {
		return nil
	}
	allowed := slowerMax * usual[len(usual)/2]
	for _, r := range rounds {
		if r.took > allowed {
			stalls = append(stalls, span{r.since, r.since.Add(r.took)})
		}
	}
	return stalls
}

// without returns the waits less the time that they spent in stalls, which must not overlap.
func without(waits []wait, stalls []span) []wait {
	rest := make([]wait, len(waits))
	for i, w := range waits {
		rest[i] = w
		for _, s := range stalls {
			from, to := max(s.from.Sub(w.since), 0), min(s.to.Sub(w.since), w.took)
			rest[i].took -= max(to-from, 0)
		}
	}
	return rest
}
