package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// listWorkers is the number of manifests that List reads at the same time.
const listWorkers = 8

// entry is a manifest as the store lists it.
type entry struct {
	id       string
	bytes    int64
	isPinned bool
}

// List returns the backups of a store, oldest first. It reads only the start of each manifest. A
// manifest that is truncated, or whose start is damaged, has Summary.Damage set.
func List(ctx context.Context, s objectstore.Store) ([]Summary, error) {
	entries, err := openForReading(ctx, s)
	if err != nil {
		return nil, err
	}
	summaries := make([]Summary, len(entries))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(listWorkers)
	for i, e := range entries {
		// The goroutine ends after one manifest, and Wait below waits for it.
		group.Go(func() (err error) {
			summaries[i], err = loadSummary(ctx, s, e)
			summaries[i].IsPinned = e.isPinned
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(summaries, func(b Summary) bool { return b.ID == "" }), nil
}

// loadSummary returns the zero value for a backup that was pruned after it was listed.
func loadSummary(ctx context.Context, s objectstore.Store, e entry) (Summary, error) {
	summary, err := readObject(ctx, s, manifestKey(e.id), func(r io.Reader) (Summary, error) {
		return decodeSummary(r, e.bytes)
	})
	if err == nil && summary.ID == e.id {
		return summary, nil
	}
	// The whole manifest decides, so that List and Load report the same problem.
	switch m, err := loadManifest(ctx, s, e.id); {
	case err == nil:
		return m.Summary, nil
	case errors.Is(err, ErrDamaged):
		return damagedSummary(e.id, err), nil
	case errors.Is(err, ErrNoBackup):
		return Summary{}, nil
	default:
		return Summary{}, err
	}
}

func damagedSummary(id string, damage error) Summary {
	at, _ := timeOfID(id)
	return Summary{ID: id, TakenAt: at, Damage: damage}
}

// Load returns a validated manifest. An empty ID means the newest complete backup, or else the
// newest local-only one, or else the newest partial one. If that one is damaged, Load fails instead
// of returning older data. An encrypted backup needs a store from WithKeys.
//
// Errors: ErrNoBackup, ErrNewerFormat, ErrKey, ErrDamaged, and those of the store.
func Load(ctx context.Context, s objectstore.Store, id string) (*Manifest, error) {
	id, _, err := resolveID(ctx, s, id)
	if err != nil {
		return nil, err
	}
	return loadUnsealed(ctx, s, id)
}

// NewestID returns the ID of the backup that Load chooses. It reads only the start of manifests.
func NewestID(ctx context.Context, s objectstore.Store) (string, error) {
	id, _, err := resolveID(ctx, s, "")
	return id, err
}

// resolveID returns the ID of an existing backup. An empty ID is resolved as for Load, and skipped
// then has the newer backups that have been passed over, the newest first.
func resolveID(
	ctx context.Context, s objectstore.Store, id string,
) (resolved string, skipped []Summary, _ error) {
	return resolveFor(ctx, s, id, "")
}

// resolveFor is like resolveID. If topic is not empty, it judges each backup by that topic alone.
func resolveFor(
	ctx context.Context, s objectstore.Store, id, topic string,
) (resolved string, skipped []Summary, _ error) {
	entries, err := openBackups(ctx, s)
	if err != nil {
		return "", nil, err
	}
	newest := entries[len(entries)-1].id
	if id != "" {
		id = strings.TrimSpace(id)
		if !slices.ContainsFunc(entries, func(e entry) bool { return e.id == id }) {
			return "", nil, fmt.Errorf("%w: %s has no backup %q; the newest is %s, and "+
				"\"chronos backup list\" shows all", ErrNoBackup, s, id, newest)
		}
		return id, nil, nil
	}
	for _, e := range slices.Backward(entries) {
		switch b, err := loadSummaryFor(ctx, s, e, topic); {
		case err != nil:
			return "", nil, err
		case !b.isComplete():
			skipped = append(skipped, b)
		case b.ID != "":
			return e.id, skipped, nil
		}
	}
	for i, b := range skipped {
		if !b.IsPartial() {
			return b.ID, skipped[:i], nil
		}
	}
	return newest, nil, nil
}

// loadSummaryFor is like loadSummary. If topic is not empty, the result has only the ID and counts
// what that topic lacks. It is zero if the backup does not have the topic.
func loadSummaryFor(
	ctx context.Context, s objectstore.Store, e entry, topic string,
) (Summary, error) {
	if topic == "" {
		return loadSummary(ctx, s, e)
	}
	m, err := loadManifest(ctx, s, e.id)
	if errors.Is(err, ErrNoBackup) { // A prune has just deleted it.
		return Summary{}, nil
	} else if err != nil {
		return Summary{}, err
	}
	b := Summary{MissingPartitions: len(m.Missing(topic))}
	for _, p := range m.Partitions {
		if p.Topic != topic {
			continue
		}
		b.ID = m.ID
		if p.IsLocalOnly {
			b.LocalOnlyPartitions++
		}
	}
	return b, nil
}

func loadUnsealed(ctx context.Context, s objectstore.Store, id string) (*Manifest, error) {
	m, err := loadManifest(ctx, s, id)
	if err == nil {
		err = m.unseal(keysOf(s))
	}
	if err != nil {
		return nil, err
	}
	return m, nil
}

// loadManifest needs no key, and leaves the metadata of an encrypted backup sealed.
func loadManifest(ctx context.Context, s objectstore.Store, id string) (*Manifest, error) {
	m, err := readObject(ctx, s, manifestKey(id), func(r io.Reader) (*Manifest, error) {
		m, err := decodeManifest(r)
		if err != nil {
			return nil, err
		}
		return m, m.validate(id)
	})
	if errors.Is(err, objectstore.ErrNotFound) {
		return nil, fmt.Errorf("%w: %s no longer has backup %s", ErrNoBackup, s, id)
	} else if err != nil {
		return nil, fmt.Errorf("manifest %s in %s: %w", manifestKey(id), s, err)
	}
	return m, nil
}

// openBackups is like openForReading, but fails with ErrNoBackup if there is no manifest.
func openBackups(ctx context.Context, s objectstore.Store) ([]entry, error) {
	entries, err := openForReading(ctx, s)
	if err == nil && len(entries) == 0 {
		err = fmt.Errorf("%w: %s has no complete backup; check the location", ErrNoBackup, s)
	}
	return entries, err
}

// openForReading refuses a store of a newer format, and lists its manifests. It does not require
// the marker, so that the loss of that one object does not prevent a restore.
func openForReading(ctx context.Context, s objectstore.Store) ([]entry, error) {
	if _, err := readMarker(ctx, s); err != nil {
		return nil, err
	}
	return listManifests(ctx, s)
}

// listManifests returns the store's manifests, oldest first.
func listManifests(ctx context.Context, s objectstore.Store) ([]entry, error) {
	var entries []entry
	isPinned := map[string]bool{}
	for object, err := range s.List(ctx, manifestPrefix) {
		if err != nil {
			return nil, fmt.Errorf("list the backups: %w", err)
		}
		if id, ok := idOfKey(object.Key); ok {
			entries = append(entries, entry{id: id, bytes: object.Bytes})
		} else if id, ok := idOfPinKey(object.Key); ok {
			isPinned[id] = true
		}
	}
	for i := range entries {
		entries[i].isPinned = isPinned[entries[i].id]
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.id, b.id) })
	return entries, nil
}
