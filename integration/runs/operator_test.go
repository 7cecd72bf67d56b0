package runs

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

// purgedMin makes it all but certain that a purge drops a job of a current turn.
const purgedMin = 5

// purge drops jobs beside the workers, and then while none is at work.
func (q *queue) purge(_ *rand.Rand, s *harness.Server) {
	dropped := 0
	drop := func() error {
		var got struct{ Changed int }
		err := q.call(q.t.Context(), s, "POST /shares/{}/jobs/drop", object{"all": true}, &got)
		dropped += got.Changed
		return err
	}
	q.must("purge the queue", drop)
	q.turns.Lock()
	defer q.turns.Unlock()
	dropped = 0
	q.must("purge the idle queue", func() error {
		err := drop()
		if dropped < purgedMin {
			return errors.Join(err, fmt.Errorf("only %d jobs are dropped", dropped))
		}
		return nil
	})
}

var createdBackup = regexp.MustCompile(`created backup (\S+)`)

// restore takes a backup under the load, judges what follows, and returns all brokers to the backup.
func (q *queue) restore(rng *rand.Rand, _ *harness.Server) {
	var r runoracle.Restore
	var location, created string
	bootstrap := "--bootstrap=" + strings.Join(q.cluster.Addrs(), ",")
	q.must("take a backup", func() (err error) {
		location, r.BackupBegan = q.t.TempDir(), time.Now()
		created, err = command("backup", "create", location, bootstrap)
		return err
	})
	r.BackupEnded = time.Now()
	id := createdBackup.FindStringSubmatch(created)
	if id == nil {
		q.t.Fatal("the backup has no ID:", created)
	}
	q.await("commit", q.count("commit")+1+rng.IntN(commitsMax))
	q.settle()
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
	r.At = time.Now()
	q.history.Restores = append(q.history.Restores, r)
	clear(q.frozen) // A restore requires a restart of all clients.
	q.cluster.UpAll()
	overdue := []string{"deliver", "skip"}[rng.IntN(2)] // Neither may drop a wake-up.
	q.must("finish the restore", func() error {
		_, err := command("restore", "finish", "--overdue", overdue, bootstrap)
		return err
	})
	q.startLoad()
	q.await("commit", q.count("commit")+commitsMax) // This may be the last fault.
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
