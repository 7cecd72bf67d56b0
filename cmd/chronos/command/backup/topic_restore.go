package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/backup/topicrestore"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/restore"
)

const topicRestoreHelp = `Restore one topic from a backup into a running server or cluster.

Records keep their partitions and offsets. Pending records, message IDs, the topic's configs and the
positions of consumer groups and share groups come back. No topic of that name may exist: delete it
first, or choose another name with --as. While the original exists, queues get the jobs of that copy
only with --move-queues.

Clients see the topic only when it is complete. If the command is interrupted, run it again to
resume, or with --abort to give up. The restored topic delivers no scheduled record, and lets no
data expire, until you run chronos restore finish --topic TOPIC. Other topics are not held.`

// topicRestoration holds the command line of chronos topic restore.
type topicRestoration struct {
	command
	o        topicrestore.Options
	backupID string
	timeout  time.Duration
	aborts   bool
}

// NewTopicRestore returns the chronos topic restore command.
func NewTopicRestore(c clock.Clock) *cobra.Command {
	r := &topicRestoration{
		Command: remote.New(c), clock: c, timeout: backup.DefaultTimeout,
	}
	cmd := &cobra.Command{
		Use:   "restore TOPIC LOCATION",
		Short: "Restore one topic from a backup into the running server or cluster",
		Long:  topicRestoreHelp + storeHelp,
		Example: "  chronos topic restore orders /mnt/backups/chronos\n" +
			"  chronos topic restore orders s3://backups/chronos --as orders-monday --no-groups\n" +
			"  chronos topic restore orders --abort",
		Args: r.check,
		RunE: r.run,
	}
	flags := cmd.Flags()
	flags.Var(flagvalue.Text(&r.o.As, "topic"), "as", "restore the topic under this name")
	flags.Var(backupID(&r.backupID), "backup",
		"the backup to restore from (default: the newest that has the whole topic)")
	flags.BoolVar(&r.o.SkipsGroups, "no-groups", false,
		"leave out the positions of consumer groups and share groups")
	flags.BoolVar(&r.o.MovesQueues, "move-queues", false,
		"with --as, let the share groups run the new topic's unfinished jobs, although the original exists")
	flags.Var(flagvalue.RateLimit(&r.o.Rate), "rate",
		"the most bytes per second to send to the server, or unlimited")
	flags.Var(flagvalue.Duration(&r.timeout, time.Second, 24*time.Hour), "timeout",
		"give up after this long without progress, as when too few brokers run")
	flags.BoolVar(&r.o.IsDryRun, "dry-run", false, "make all checks, and change nothing")
	flags.BoolVar(&r.aborts, "abort", false,
		"give up an interrupted restore of TOPIC, and delete what it has written")
	r.s3.register(flags)
	return r.NewHTTPCommand(commonflag.TopicArgument(cmd, 0))
}

func (r *topicRestoration) check(_ *cobra.Command, args []string) error {
	switch {
	case len(args) == 0 || args[0] == "" || strings.Contains(args[0], "/"):
		return usage.Errorf("chronos topic restore requires a TOPIC and then a LOCATION, as in chronos " +
			"topic restore orders /mnt/backups")
	case len(args) > 2:
		return usage.Errorf("chronos topic restore takes one TOPIC and one LOCATION; name a backup with " +
			"--backup ID, and another name for the topic with --as NAME")
	case r.aborts && r.o.IsDryRun:
		return usage.Errorf("--abort has no dry run; leave out one of the flags")
	}
	r.o.Topic, r.o.As = args[0], cmp.Or(r.o.As, args[0])
	return nil
}

func (r *topicRestoration) run(cmd *cobra.Command, args []string) error {
	m := newMeter(cmd, r.clock, "restored")
	defer m.end()
	r.o.OnProgress = m.show
	r.o.Server = &topicrestore.Server{
		API: r.Client(), Clock: r.clock, Timeout: r.timeout, OnWait: m.wait,
	}
	if r.aborts {
		return r.abort(cmd)
	}
	location, err := locationOf(cmd, args[1:])
	if err != nil {
		return err
	}
	began := r.clock.Elapsed()
	result, err := r.restore(cmd.Context(), location, m)
	advice := "run the same command again to resume, or add --abort to give up"
	m.end()
	if errors.Is(err, backup.ErrMissing) || errors.Is(err, backup.ErrDamaged) {
		advice = "chronos backup verify --all finds an intact backup for --backup"
		if errors.Is(err, topicrestore.ErrUnfinished) {
			advice += "; first give up this restore with --abort"
		}
		return fmt.Errorf("%w; %s", err, advice)
	} else if errors.Is(err, topicrestore.ErrUnfinished) {
		err = fmt.Errorf("%w; %s", err, advice)
	}
	if err != nil {
		return explainSignal(cmd.Context(), err, advice)
	}
	return r.print(cmd, result, r.clock.Elapsed()-began)
}

func (r *topicRestoration) restore(
	ctx context.Context, location string, m *meter,
) (*topicrestore.Result, error) {
	s, err := openStore(ctx, r.clock, location, r.s3)
	if err != nil {
		return nil, err
	}
	unfinished, err := r.o.Server.Unfinished(ctx, r.o.As)
	if err != nil {
		return nil, err
	}
	id := r.backupID
	if id == "" && unfinished != nil { // A newer backup must not get in the way of a resumption.
		id = unfinished.Backup
	}
	o := r.sharedLock(m)
	o.Topic = r.o.Topic
	b, err := backup.Open(ctx, s, id, o)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	result, err := topicrestore.Run(ctx, b.Manifest, s, r.o)
	if errors.Is(err, restore.ErrUnknownTopic) && id == "" {
		return nil, fmt.Errorf("%w; no older backup has the whole topic either", err)
	} else if err == nil {
		result.Notes = append(result.Notes, b.Notes...)
	}
	return result, err
}

func (r *topicRestoration) abort(cmd *cobra.Command) error {
	aborted, err := r.o.Server.Abort(cmd.Context(), r.o.As)
	switch {
	case err != nil:
		return err
	case aborted.WasAborted:
		return r.Printer(cmd).Result(aborted, "aborted the restore of topic %s, and deleted its data",
			r.o.As)
	}
	return r.Printer(cmd).Result(aborted, "nothing was done: topic %s is not being restored; to remove "+
		"a topic that is complete, run chronos topic delete", output.NameCell(r.o.As))
}

// restoredTopic is the JSON output of chronos topic restore.
type restoredTopic struct {
	*topicrestore.Result
	IsDryRun bool `json:"dry_run"`
	// Hold is nil after a dry run, and if the server could not count the overdue records.
	Hold *httpapi.RestoreStatus `json:"hold,omitempty"`
}

func (r *topicRestoration) print(
	cmd *cobra.Command, result *topicrestore.Result, took time.Duration,
) error {
	p, out := r.Printer(cmd), restoredTopic{Result: result, IsDryRun: r.o.IsDryRun}
	verb, b := "restored", result.Backup
	if result.IsUnchanged {
		verb = "an earlier run has restored"
	} else if r.o.IsDryRun {
		verb = "would restore"
	}
	lines := []string{
		fmt.Sprintf("%s topic %s from backup %s: %s, %s", verb, result.Topic, b.ID,
			count(result.Partitions, "partition"), flagvalue.RoundedSize(result.Bytes)),
		fmt.Sprintf("the data is as of %s, %s ago", output.Timestamp(b.TakenAt), ageOf(b, p.Now)),
	}
	if !result.IsUnchanged && !r.o.IsDryRun {
		lines[1] = fmt.Sprintf("sent %s in %s; %s", flagvalue.RoundedSize(result.SentBytes),
			roughly(took), lines[1])
	}
	if !result.IsUnchanged {
		result.Notes = append(result.Notes, group.RestoreWarning)
	}
	lines = append(lines, detailsOf(result)...)
	if !r.o.IsDryRun {
		var hold httpapi.RestoreStatus
		// The finish counts again, and explains why it cannot.
		if r.Client().Call(cmd.Context(), "GET", countPath(result.Topic, nil), nil, &hold) == nil &&
			hold.Held {
			out.Hold = &hold
			lines = append(lines, "overdue: "+countsText(*hold.Overdue),
				"retention "+retentionText(hold.Expired))
		}
		lines = append(lines, "", "The topic delivers no scheduled records, and lets no data expire, "+
			"until you run:", "  "+finishLine(result.Topic))
	}
	for i := range lines {
		lines[i] = output.Graphic(lines[i])
	}
	return p.Result(out, "%s", strings.Join(lines, "\n"))
}

func detailsOf(result *topicrestore.Result) (lines []string) {
	const namedMax = 10
	if n := len(result.Groups); n > namedMax {
		lines = append(lines, "positions of "+count(n, "group"))
	} else if n > 0 {
		lines = append(lines, "positions of "+count(n, "group")+": "+strings.Join(result.Groups, ", "))
	}
	if t := result.OpenTransactions; t != (topicrestore.Transactions{}) {
		lines = append(lines, fmt.Sprintf("transactions that were open: %d committed, %d aborted",
			t.Committed, t.Aborted))
	}
	return append(lines, result.Notes...)
}
