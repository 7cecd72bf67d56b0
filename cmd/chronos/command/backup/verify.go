package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const verifyHelp = `Read a backup completely, and check its checksums.

The command names each missing, truncated or corrupt chunk with the partitions that need it, and
then exits with code 1. It needs no server. It notes corrupt chunks in LOCATION, so that the next
backup copies their records again, and changes nothing else.

An encrypted backup needs --key-file. With only the public key, the command checks the checksums,
but not that the backup can be decrypted.`

// verified is the JSON output of chronos backup verify.
type verified struct {
	IsIntact      bool       `json:"intact"`
	Backups       []listed   `json:"backups"`
	Chunks        int        `json:"chunks"`
	Bytes         int64      `json:"bytes"`
	BadChunks     []badChunk `json:"bad_chunks"`
	IsUndecrypted bool       `json:"checksums_only,omitempty"`
}

type badChunk struct {
	Key        string   `json:"key"`
	Problem    string   `json:"problem"`
	Partitions []string `json:"partitions"`
	Backups    []string `json:"backups"`
}

func (c *command) newVerify() *cobra.Command {
	o := backup.VerifyOptions{RecordDamage: true}
	cmd := &cobra.Command{
		Use:   "verify LOCATION",
		Short: "Check that a backup is complete and intact",
		Long:  verifyHelp,
		Example: "  chronos backup verify /mnt/backups/chronos\n" +
			"  chronos backup verify s3://backups/chronos --all",
		Args: func(cmd *cobra.Command, _ []string) error {
			if o.All && cmd.Flags().Changed("backup") {
				return usage.Errorf("--backup selects one backup and --all every backup; give only one")
			}
			return nil
		},
	}
	cmd.Flags().Var(backupID(&o.BackupID), "backup",
		"the backup to verify (default: the newest complete one)")
	cmd.Flags().BoolVar(&o.All, "all", false, "verify all backups; shared data is read only once")
	return c.NewCommand(c.onStore(cmd, "no backup was changed",
		func(cmd *cobra.Command, s objectstore.Store) error { return c.verify(cmd, s, o) }))
}

func (c *command) verify(cmd *cobra.Command, s objectstore.Store, o backup.VerifyOptions) error {
	m := newMeter(cmd, c.clock, "verified")
	o.OnProgress = m.show
	r, err := backup.Verify(cmd.Context(), s, o)
	m.end()
	if err != nil {
		return err
	}
	v := verified{
		r.Err() == nil, listedOf(r.Backups), r.Chunks, r.Bytes, []badChunk{}, r.IsUndecrypted,
	}
	var lines []string
	for _, e := range r.BadChunks {
		v.BadChunks = append(v.BadChunks, badChunk{e.Chunk.Key(), lineOf(e.Err), e.Partitions, e.Backups})
		lines = append(lines, lineOf(e))
	}
	damaged := 0
	for i := range v.Backups {
		b := &v.Backups[i]
		if n := badChunksIn(r, b.ID); n > 0 {
			b.Problem = count(n, "bad chunk")
		}
		if b.Problem == "" {
			lines = append(lines, intactLine(b.Summary))
			continue
		}
		damaged++
		lines = append(lines, fmt.Sprintf("backup %s is damaged: %s", b.ID, b.Problem))
	}
	if r.IsUndecrypted {
		lines = append(lines, "only the checksums were checked, because the key file has no secret key")
	}
	remedy := "take a new backup, which copies the damaged data again"
	if r.Unrecorded != nil {
		warn(cmd, []error{r.Unrecorded})
		remedy = "take a new backup with chronos backup create --full, because the damage could not be " +
			"noted in the location"
	}
	err = c.Printer(cmd).Result(v, "%s\nchecked %s, %s", strings.Join(lines, "\n"),
		count(r.Chunks, "chunk"), flagvalue.RoundedSize(r.Bytes))
	if err != nil || v.IsIntact {
		return err
	}
	return fmt.Errorf("found damage in %s; if the server still runs, %s; otherwise restore an intact "+
		"backup, or the intact topics", count(damaged, "backup"), remedy)
}

func intactLine(b backup.Summary) string {
	if b.IsPartial() {
		return fmt.Sprintf("backup %s is intact, but partial: it lacks %s", b.ID,
			count(b.MissingPartitions, "partition"))
	}
	if b.IsLocalOnly() {
		return fmt.Sprintf("backup %s is intact, but lacks the remote records of %s", b.ID,
			count(b.LocalOnlyPartitions, "partition"))
	}
	return fmt.Sprintf("backup %s is intact", b.ID)
}

func badChunksIn(r *backup.Report, id string) (n int) {
	for _, e := range r.BadChunks {
		if slices.Contains(e.Backups, id) {
			n++
		}
	}
	return n
}
