package tier

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const (
	// markerName is the object below a cluster's ID that shows a server that it has the right store.
	markerName = "cluster"
	markerText = "ChronosDB keeps the remote records of one cluster below this prefix.\n"
)

// PutMarker makes a store the remote storage of a cluster. It leaves an existing marker alone,
// because some stores allow only one write a second to a key.
func PutMarker(ctx context.Context, s objectstore.Store, clusterID string) error {
	key := clusterID + "/" + markerName
	if checkShared(ctx, s, key) == nil {
		return nil
	}
	err := s.Put(ctx, key, []byte(markerText))
	if err != nil && checkShared(ctx, s, key) == nil { // Another broker was first.
		return nil
	}
	return storeError(err)
}

// ensureMarker lets only one of a node's parallel probes write the marker.
func (s *Service) ensureMarker(ctx context.Context, f Folder, clusterID string) error {
	if checkMarker(ctx, f) == nil {
		return nil
	}
	if err := s.marking.Acquire(ctx, 1); err != nil {
		return storeError(err)
	}
	defer s.marking.Release(1)
	return PutMarker(ctx, f.Store, clusterID)
}

func checkMarker(ctx context.Context, f Folder) error {
	clusterID, _, _ := strings.Cut(f.Prefix, "/")
	return checkShared(ctx, f.Store, clusterID+"/"+markerName)
}

func checkShared(ctx context.Context, s objectstore.Store, key string) error {
	_, err := s.GetRange(ctx, key, 0, 1)
	if errors.Is(err, objectstore.ErrNotFound) {
		err = fmt.Errorf("%s lacks the object %s, which this cluster has written; --remote-storage must"+
			" name the same bucket or shared directory on all brokers and at every start", s, key)
	}
	return storeError(err)
}

// Probe checks the store before a topic starts to use it. askOthers must have every other broker
// call AnswerProbe with the token. usedArea is empty, or an area in which the cluster has objects.
// A store without its marker is the wrong one. After a restore, that is not the cluster's marker.
func (s *Service) Probe(
	ctx context.Context, clusterID, usedArea string, askOthers func(token string) error,
) error {
	return s.withProbe(ctx, clusterID, func(f Folder, token string) error {
		if err := askOthers(token); err != nil {
			return err
		}
		if usedArea != "" {
			if err := checkMarker(ctx, Folder{f.Store, usedArea + "/"}); err != nil {
				return err
			}
		}
		return s.ensureMarker(ctx, f, clusterID)
	})
}

// AnswerProbe checks that this server sees another broker's probe, and may use the store itself.
func (s *Service) AnswerProbe(ctx context.Context, clusterID, token string) error {
	return s.withProbe(ctx, clusterID, func(f Folder, _ string) error {
		return checkShared(ctx, f.Store, f.Prefix+token)
	})
}

// withProbe writes and reads an object, calls use, and deletes the object.
func (s *Service) withProbe(
	ctx context.Context, clusterID string, use func(f Folder, token string) error,
) error {
	f, err := s.folder(ctx, clusterID+"/probes/")
	token := rand.Text()
	if err == nil {
		err = f.Store.Put(ctx, f.Prefix+token, []byte(token))
	}
	if err != nil {
		return storeError(err)
	}
	if err = checkShared(ctx, f.Store, f.Prefix+token); err == nil {
		err = use(f, token)
	}
	return cmp.Or(err, storeError(f.Store.Delete(ctx, f.Prefix+token)))
}
