package backup

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const listHelp = `List the backups in a location, oldest first.

SIZE is the data that a restore writes. Backups share most of it, and NEW is what the previous backup
did not have. STORED is SIZE after compression. The counts include the internal topics. NOTES marks
the partial, local-only, encrypted and pinned backups. This command does not check the data.
The exit code is 1 if the description of a backup is damaged.`

// listed is a backup in JSON output.
type listed struct {
	backup.Summary
	Problem string `json:"problem,omitempty"`
}

func listedOf(all []backup.Summary) []listed {
	list := make([]listed, len(all))
	for i, b := range all {
		list[i].Summary = b
		if b.Damage != nil {
			list[i].Problem = lineOf(b.Damage)
		}
	}
	return list
}

func (c *command) newList() *cobra.Command {
	return c.NewCommand(c.onStore(&cobra.Command{
		Use:     "list LOCATION",
		Short:   "List the backups in a location",
		Long:    listHelp,
		Example: "  chronos backup list /mnt/backups/chronos",
	}, "nothing was changed", c.list))
}

func (c *command) list(cmd *cobra.Command, s objectstore.Store) error {
	all, err := backup.List(cmd.Context(), s)
	if err != nil {
		return err
	}
	if err := printList(c.Printer(cmd), s, all); err != nil {
		return err
	}
	var damage []error
	for _, b := range all {
		if b.Damage != nil {
			damage = append(damage, fmt.Errorf("backup %s cannot be restored: %w", b.ID, b.Damage))
		}
	}
	warn(cmd, damage)
	if len(damage) > 0 {
		return fmt.Errorf("found damage in %s", count(len(damage), "backup"))
	}
	return nil
}

func printList(p *output.Printer, s objectstore.Store, all []backup.Summary) error {
	head := []string{"ID", "TAKEN", "AGE", "TOPICS", "PARTITIONS", "SIZE", "NEW", "STORED", "NOTES"}
	none := "there are no backups in " + s.String()
	return output.List(p, listedOf(all), none, head, func(b listed) []string {
		row := []string{b.ID, output.Timestamp(b.TakenAt), ageOf(b.Summary, p.Now)}
		if b.Damage != nil {
			row = append(row, "-", "-", "damaged", "-", "-")
		} else {
			row = append(row, strconv.Itoa(b.Topics), strconv.Itoa(b.PartitionCount),
				flagvalue.RoundedSize(b.Bytes), flagvalue.RoundedSize(b.NewBytes),
				flagvalue.RoundedSize(cmp.Or(b.ObjectBytes, b.Bytes)))
		}
		return append(row, notesOf(b.Summary))
	})
}

func notesOf(b backup.Summary) string {
	var notes []string
	if b.IsPartial() {
		notes = append(notes, "partial")
	}
	if b.IsLocalOnly() {
		notes = append(notes, "local-only")
	}
	if b.KeyID != "" {
		notes = append(notes, "encrypted")
	}
	if b.IsPinned {
		notes = append(notes, "pinned")
	}
	return cmp.Or(strings.Join(notes, ","), "-")
}

// ageOf formats the age of a backup in whole seconds or more.
func ageOf(b backup.Summary, now clock.UnixMs) string {
	return output.Distance(max(0, int64(now-b.TakenAt)) / 1000 * 1000)
}
