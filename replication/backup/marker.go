package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// marker identifies a location as the backup store of one cluster.
type marker struct {
	Format    int    `json:"format"`
	ClusterID string `json:"cluster_id"`
	// exists is true if the object exists. Format is 0 if it is absent or damaged.
	exists bool
}

// readMarker fails only for a newer format, or if the store fails.
func readMarker(ctx context.Context, s objectstore.Store) (marker, error) {
	m, err := readObject(ctx, s, markerKey, func(r io.Reader) (m marker, err error) {
		data, err := io.ReadAll(io.LimitReader(r, smallBytesMax))
		if err == nil {
			err = checkVersion(data)
		}
		if err == nil {
			err = json.Unmarshal(data, &m)
		}
		return m, err
	})
	switch {
	case errors.Is(err, objectstore.ErrNotFound):
		return marker{}, nil
	case err != nil && !errors.Is(err, ErrDamaged):
		return marker{}, fmt.Errorf("backup location %s: %w", s, err)
	}
	m.exists = true
	return m, nil
}

// refuseForeign fails if a location has an object that no backup has written.
func refuseForeign(ctx context.Context, s objectstore.Store) error {
	for object, err := range s.List(ctx, "") {
		if err != nil {
			return fmt.Errorf("check that the location is empty: %w", err)
		}
		if key := object.Key; !isOwnKey(key) && !isUnfinished(key) {
			return fmt.Errorf("%w: %s contains %q; use an empty directory or prefix, such as %s/chronos",
				ErrForeign, s, key, strings.TrimSuffix(s.String(), "/"))
		}
	}
	return nil
}

// claim makes the store that of a cluster. found is the result of readMarker.
func claim(ctx context.Context, s objectstore.Store, found marker, clusterID string) error {
	if found.Format != 0 {
		return checkCluster(s, found.ClusterID, clusterID)
	}
	data, err := json.Marshal(marker{Format: firstVersion, ClusterID: clusterID})
	if err != nil {
		return fmt.Errorf("encode %s: %w", markerKey, err)
	}
	data = append(data, '\n')
	if found.exists {
		return s.Put(ctx, markerKey, data)
	}
	if err := s.PutIfAbsent(ctx, markerKey, data); !errors.Is(err, objectstore.ErrExists) {
		return err
	}
	if found, err = readMarker(ctx, s); err != nil {
		return err
	}
	return checkCluster(s, found.ClusterID, clusterID)
}

func checkCluster(s objectstore.Store, stored, server string) error {
	if stored == server {
		return nil
	}
	return fmt.Errorf("%w: %s is for the backups of cluster %q, but the server is in cluster %q; "+
		"check the server's address, or use a new location (a restored cluster has a new ID)",
		ErrOtherCluster, s, stored, server)
}
