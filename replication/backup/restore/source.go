package restore

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// restoreFromStore restores the backup that the options choose.
func restoreFromStore(
	ctx context.Context, s objectstore.Store, o *Options, onlyForward bool,
) (*Result, error) {
	b, err := openBackup(ctx, s, o)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	missing, err := missingPartitions(b.Manifest, o.Topics)
	if err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		if !o.AllowPartial {
			return nil, fmt.Errorf("%w: backup %s lacks %s; restore a complete backup with --backup, or "+
				"other topics with --topic, or add --allow-partial to start these partitions empty",
				ErrPartial, b.ID, someOf(missing))
		}
		b.Notes = append(b.Notes, "The backup is partial, so these partitions are empty: "+
			someOf(missing)+". Their committed offsets move back to 0.")
	}
	result, err := restore(ctx, s, o, b.Manifest, onlyForward)
	if err != nil {
		return nil, err
	}
	result.Notes = append(result.Notes, b.Notes...)
	return result, nil
}

func openBackup(ctx context.Context, s objectstore.Store, o *Options) (*backup.Opened, error) {
	if o.Lock != nil {
		return backup.Open(ctx, s, o.BackupID, *o.Lock)
	}
	m, err := backup.Load(ctx, s, o.BackupID)
	return &backup.Opened{Manifest: m, Close: func() {}}, err
}

// missingPartitions names the partitions that the restore needs and a partial backup lacks.
func missingPartitions(m *backup.Manifest, topics []string) (names []string, _ error) {
	if !m.IsPartial() {
		return nil, nil
	}
	source, err := metadata.DecodeImage(m.Metadata)
	if err != nil {
		return nil, fmt.Errorf("read the metadata of backup %s: %w", m.ID, err)
	}
	chosen, err := chooseTopics(source, topics)
	for _, t := range chosen {
		names = append(names, t.Name)
	}
	return m.Missing(names...), err
}
