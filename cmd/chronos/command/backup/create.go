package backup

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// rateDefault costs producers less than a tenth of their throughput, even if they saturate a disk
// of 300 MB/s.
const rateDefault = 20 << 20

const createHelp = `Back up a running server or cluster.

A backup has the records, pending schedules, offsets, share groups, transactions, configs, users and
ACLs of the whole cluster, as they were at one instant. Producers are paused for at most 250 ms.

The command copies only what earlier backups in LOCATION lack, and yet each backup can be restored
on its own. If the command is interrupted, run it again to resume.

It also checks some of the data that it reuses, and copies again what it or chronos backup verify
has found damaged. If partitions are still unavailable after --timeout, it stores a partial backup
of the others, and fails.

With --keep or --keep-for, the command then prunes LOCATION like chronos backup prune. It also
prunes after a partial backup, or if LOCATION is too full for the backup, but still fails.

With authorization, the user needs Read on the cluster: chronos acl create USER --backup. Without
it, run the command on a broker's machine. A backup is encrypted only with --key-file.`

// errPartial is the failure of a command that has stored a partial backup.
var errPartial = errors.New("the backup is partial")

// excludedPattern matches a topic's name with wildcards.
var excludedPattern = regexp.MustCompile(`^[\w.*-]+$`)

// missingShownMax limits the partitions that the error of a partial backup names.
const missingShownMax = 20

// created is the JSON output of chronos backup create.
type created struct {
	backup.Summary
	Location     string   `json:"location"`
	ReadBytes    int64    `json:"read_bytes"`
	StoredBytes  int64    `json:"stored_bytes"`
	PauseMicros  int64    `json:"pause_us"`
	DurationMs   int64    `json:"duration_ms"`
	CheckedBytes int64    `json:"checked_bytes"`
	Missing      []string `json:"missing,omitempty"`
	Excluded     []string `json:"excluded_topics,omitempty"`
}

func (c *command) newCreate() *cobra.Command {
	o := backup.CreateOptions{
		Clock: c.clock, Rate: rateDefault, Timeout: backup.DefaultTimeout,
		CheckWithin: backup.DefaultCheckWithin, AllowPartial: true,
	}
	compression, excluded := "auto", []string(nil)
	retention := backup.PruneOptions{Clock: c.clock}
	var keep int64
	cmd := &cobra.Command{
		Use:   "create LOCATION",
		Short: "Back up a running server or cluster",
		Long:  createHelp,
		Example: "  chronos backup create /mnt/backups/chronos\n" +
			"  chronos backup create s3://backups/chronos --bootstrap kafka1,kafka2 --rate 200MB/s",
		Args: func(cmd *cobra.Command, args []string) (err error) {
			o.Exclude, err = parseExcluded(excluded)
			if err != nil {
				return err
			}
			return checkOutsideDataDir(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.Var(flagvalue.RateLimit(&o.Rate), "rate",
		"the most bytes per second to read from the server, or unlimited")
	flags.BoolVar(&o.Full, "full", false, "copy everything again, even what LOCATION already has")
	flags.Var(flagvalue.Duration(&o.Timeout, time.Second, 24*time.Hour), "timeout",
		"how long to wait without progress, as for a starting server or a partition's leader")
	flags.StringArrayVar(&excluded, "exclude-topic", nil,
		"leave out this `topic`, in whose name * stands for any characters; may be repeated")
	flags.BoolVar(&o.LocalOnly, "local-only", false,
		"leave out the records that tiered topics have only in remote storage")
	flags.VarP(flagvalue.OneOf(&compression, "auto", "zstd", "none"), "compression", "z",
		"how to compress the records; auto is zstd")
	flags.Var(flagvalue.Duration(&o.CheckWithin, time.Second, math.MaxInt64), "check-within",
		"the period in which the backups check all the data that they reuse")
	flags.BoolVar(&o.ChangeKey, "change-key", false,
		"allow another --key-file than that of the previous backup, or none")
	flags.BoolVar(&o.AcceptRollback, "accept-rollback", false,
		"allow a server that lacks records of the previous backup")
	flags.Var(keepCount(&keep), "keep", "then prune, and keep this many of the newest backups")
	flags.Var(keepTime(&retention.KeepFor), "keep-for",
		"then prune, and keep the backups of this last period, such as 30d")
	return c.NewHTTPCommand(c.onStore(cmd,
		"earlier backups are unchanged; run the same command again to resume",
		func(cmd *cobra.Command, s objectstore.Store) error {
			retention.Keep, o.Compress = int(keep), compression != "none"
			return c.pruneAfter(cmd, s, retention, c.create(cmd, s, o))
		}))
}

// parseExcluded returns the patterns in the values of --exclude-topic.
func parseExcluded(values []string) (patterns []string, _ error) {
	for _, list := range values {
		for pattern := range strings.SplitSeq(list, ",") {
			pattern, err := flagvalue.Bare(pattern)
			switch {
			case err != nil:
				return nil, usage.Errorf("--exclude-topic %s: %v", list, err)
			case !excludedPattern.MatchString(pattern):
				return nil, usage.Errorf("--exclude-topic %q is not the name of a topic; the only wildcard "+
					"is *, as in scratch-*", pattern)
			case strings.Trim(pattern, "*") == "":
				return nil, usage.Errorf("--exclude-topic %s would leave out every topic", pattern)
			}
			patterns = append(patterns, pattern)
		}
	}
	return patterns, nil
}

// pruneAfter prunes after a backup that was stored or did not fit, and returns the errors of both.
// After any other failure the old backups stay: they may even be those of another cluster.
func (c *command) pruneAfter(
	cmd *cobra.Command, s objectstore.Store, o backup.PruneOptions, createErr error,
) error {
	mayPrune := createErr == nil || errors.Is(createErr, objectstore.ErrFull) ||
		errors.Is(createErr, errPartial)
	if !mayPrune || o.Keep == 0 && o.KeepFor == 0 {
		return createErr
	}
	switch err := c.prune(cmd, s, o); {
	case err == nil, createErr != nil && errors.Is(err, backup.ErrNoBackup):
		return createErr
	case createErr != nil:
		return fmt.Errorf("%w; the prune has failed too: %w", createErr, err)
	default:
		return fmt.Errorf("the backup is complete, but the prune has failed: %w", err)
	}
}

func (c *command) create(cmd *cobra.Command, s objectstore.Store, o backup.CreateOptions) error {
	m, began := newMeter(cmd, c.clock, "copied"), c.clock.Elapsed()
	o.OnProgress, o.OnLocked, o.Lock = m.show, m.wait, thisProcess()
	r, err := backup.Create(cmd.Context(), &source{client: c.Client(), onWait: m.wait}, s, o)
	m.end()
	switch {
	case errors.Is(err, cut.ErrUnavailable):
		return fmt.Errorf("%w; check the server with chronos doctor, and run the same command again to "+
			"resume", err)
	case errors.Is(err, objectstore.ErrFull):
		return fmt.Errorf("%w; free some space or run chronos backup prune, and run the same command "+
			"again to resume; earlier backups are unchanged", err)
	case err != nil:
		return err
	}
	warn(cmd, r.Warnings)
	if err := c.printCreated(cmd, s, r, c.clock.Elapsed()-began); err != nil || !r.IsPartial() {
		return err
	}
	missing := backup.JoinFirst(r.Missing, missingShownMax)
	return fmt.Errorf("%w: %s lacks %s, which stayed unavailable for %v; chronos doctor shows why; "+
		"bring them back, or keep the last complete backup with chronos backup pin, and then leave "+
		"their topics out with --exclude-topic", errPartial, r.ID, missing, o.Timeout)
}

func (c *command) printCreated(
	cmd *cobra.Command, s objectstore.Store, r *backup.Result, took time.Duration,
) error {
	noun, contents := "backup", contentsOf(r.Topics, r.PartitionCount-r.MissingPartitions, r.Bytes)
	if r.IsPartial() {
		noun = "partial backup"
	}
	if r.KeyID != "" {
		contents += ", encrypted"
	}
	if len(r.Excluded) > 0 {
		contents += "; left out " + count(len(r.Excluded), "topic")
	}
	if r.IsLocalOnly() {
		contents += "; left out the remote records of " + count(r.LocalOnlyPartitions, "partition")
	}
	return c.Printer(cmd).Result(
		created{
			r.Summary, s.String(), r.ReadBytes, r.StoredBytes, r.LongestPause.Microseconds(),
			took.Milliseconds(), r.CheckedBytes, r.Missing, r.Excluded,
		},
		"created %s %s in %s: %s\ncopied %s in %s; producers were paused for %s", noun, r.ID, s,
		contents, flagvalue.RoundedSize(r.ReadBytes), roughly(took),
		output.Distance(r.LongestPause.Milliseconds()+1))
}

func contentsOf(topics, partitions int, bytes int64) string {
	return fmt.Sprintf("%s, %s, %s", count(topics, "topic"), count(partitions, "partition"),
		flagvalue.RoundedSize(bytes))
}
