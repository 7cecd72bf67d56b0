package runs

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	// purgedMin makes it all but certain that a purge drops a job of a current turn.
	purgedMin           = 5
	commitsAfterRestore = 100
)

// purge drops jobs beside the workers, and then while none is at work.
func (q *queue) purge(_ *rand.Rand, s *harness.Server) {
	dropped := 0
	drop := func() error {
		var got struct{ Changed int }
		err := q.Call(q.t.Context(), s.HTTPAddr(), "POST /shares/{}/jobs/drop", object{"all": true}, &got)
		dropped += got.Changed
		return err
	}
	q.Must("purge the queue", drop)
	dropped = 0
	q.WithoutWorkers(func() {
		q.Must("purge the idle queue", func() error {
			err := drop()
			if dropped < purgedMin {
				return errors.Join(err, fmt.Errorf("only %d jobs are dropped", dropped))
			}
			return nil
		})
	})
}

var createdBackup = regexp.MustCompile(`created backup (\S+)`)

// restore takes a backup under the load, judges what follows, and returns all brokers to the backup.
func (q *queue) restore(rng *rand.Rand, _ *harness.Server) {
	var began time.Time
	var location, created string
	bootstrap := "--bootstrap=" + strings.Join(q.cluster.Addrs(), ",")
	q.Must("take a backup", func() (err error) {
		location, began = q.t.TempDir(), time.Now()
		created, err = command("backup", "create", location, bootstrap)
		return err
	})
	ended := time.Now()
	id := createdBackup.FindStringSubmatch(created)
	if id == nil {
		q.t.Fatal("the backup has no ID:", created)
	}
	q.AwaitProgress()
	q.Settle()
	for i, s := range q.cluster.Brokers {
		s.Kill()
		s.Wipe()
		args := []string{"restore", location, "--backup", id[1], "--data-dir", s.DataDir()}
		if len(q.cluster.Brokers) > 1 {
			args = append(args, "--node-id", fmt.Sprint(i+1), "--peers", q.cluster.Peers())
		}
		if _, err := command(args...); err != nil {
			q.t.Fatal(err)
		}
	}
	q.Restored(began, ended)
	q.cluster.UpAll()
	overdue := []string{"deliver", "skip"}[rng.IntN(2)] // Neither may drop a wake-up.
	q.Must("finish the restore", func() error {
		_, err := command("restore", "finish", "--overdue", overdue, bootstrap)
		return err
	})
	q.Start()
	q.Await("commit", q.Count("commit")+commitsAfterRestore) // This may be the last fault.
}

// command runs chronos, and returns its output.
func command(args ...string) (string, error) {
	binary, err := harness.Binary()
	if err != nil {
		return "", err
	}
	p, err := harness.Launch{Binary: binary, Args: args}.Spawn()
	if err != nil {
		return "", err
	}
	select {
	case <-p.Exited():
	case <-time.After(patience):
		p.Kill()
	}
	if p.ExitCode() != 0 {
		return "", fmt.Errorf("chronos %q: exit code %d: %s", args, p.ExitCode(), p.Logs())
	}
	return p.Logs(), nil
}
