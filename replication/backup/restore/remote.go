package restore

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// This file gives a restore its own part of the remote storage, and removes what an update has made
// unnecessary there. DESIGN.md has the rules.

const (
	// tokenKey names the random text in datadir.Uploads that identifies the data directory.
	tokenKey = "token"
	// listedMax limits the objects below an owner: 256 TiB of full ones.
	listedMax = 1 << 24
)

// remoteArea is the part of the remote storage that the brokers of one restore share.
type remoteArea struct {
	store objectstore.Store
	// records is the directory datadir.Uploads.
	records objectstore.Store
	// owner is the first element of all keys. Unlike the cluster's ID, it outlasts an update.
	owner, token string
	// listed has the sizes of the objects that existed before this run's uploads, by key.
	listed map[string]int64
}

// claim is the object with which a data directory takes the place of one broker below an owner.
type claim struct {
	Token string `json:"token"`
	// Digest is that of the directory's complete restore. It is empty during an update.
	Digest string `json:"digest,omitempty"`
}

// detachFromSource removes from copies of topics all that refers to the source's remote storage. It
// returns notes for the operator.
func detachFromSource(topics []*metadata.Topic, o *Options) []string {
	var untiered []string
	for _, t := range topics {
		c := &t.Config.Remote
		t.Configs, t.RemoteOwner, c.TakesOver = maps.Clone(t.Configs), "", false
		delete(t.Configs, metadata.ConfigRemoteTakeover)
		t.MayHaveTwin = len(o.Peers) > 0 && o.Remote == nil // No claim refuses an equal restore.
		if c.IsEnabled && o.Remote == nil {
			c.IsEnabled, untiered = false, append(untiered, t.Name)
			delete(t.Configs, metadata.ConfigRemoteStorageEnable)
		}
		if !c.IsEnabled {
			t.RemoteGeneration = 0
		}
	}
	if len(untiered) == 0 {
		return nil
	}
	return []string{"Without --remote-storage, these topics keep all their records on the disk until " +
		"you set " + metadata.ConfigRemoteStorageEnable + "=true again: " + someOf(untiered) + "."}
}

// hadUploaded reports whether an interrupted update has left nothing to do in remote storage.
func (r *run) hadUploaded() bool {
	b := r.before
	return b != nil && b.HasUploaded && b.Digest == r.digest && b.Node == r.o.NodeID
}

// upload puts the remote records of all replicas into remote storage, unless that is done. It only
// adds objects, so the directory's earlier backup stays usable.
func (r *run) upload(ctx context.Context) error {
	if r.o.Remote == nil || r.remote != nil {
		return nil
	}
	a, err := r.openArea(ctx)
	if err == nil && !r.hadUploaded() {
		err = a.enter(ctx, r.o.NodeID)
	}
	if err != nil {
		return err
	}
	for t := range r.image.EachTopic() { // The layout owns these copies.
		if t.Config.Remote.IsEnabled {
			t.RemoteOwner = a.owner
		}
	}
	err = r.eachReplica(ctx, func(ctx context.Context, p *replica) error {
		if err := r.uploadPartition(ctx, a, p); err != nil {
			return fmt.Errorf("upload the older records of partition %s: %w", p.Name(), err)
		}
		return nil
	})
	if err == nil {
		r.remote = a
	}
	return err
}

// openArea finds the owner. It uses only the data directory.
func (r *run) openArea(ctx context.Context) (*remoteArea, error) {
	a := &remoteArea{store: r.o.Remote, records: objectstore.NewDir(r.o.FS, r.path(datadir.Uploads))}
	err := getJSON(ctx, a.records, tokenKey, &a.token)
	if errors.Is(err, objectstore.ErrNotFound) && !r.hadUploaded() {
		a.token = rand.Text()
		err = putJSON(ctx, a.records.Put, tokenKey, a.token)
	}
	identity := a.token
	if r.image.IsCluster() {
		identity = fmt.Sprintf("%q %v %q", r.manifest.ClusterID, r.o.Peers, r.o.Name)
	}
	sum := sha256.Sum256([]byte(identity))
	a.owner = fmt.Sprintf("restored-%x", sum[:16])
	return a, err
}

func (a *remoteArea) claimKey(node int32) string {
	return fmt.Sprintf("%s/brokers/%d", a.owner, node)
}

// enter claims a broker's place, which stops the others' deletions, and lists the objects.
func (a *remoteArea) enter(ctx context.Context, node int32) error {
	key, own := a.claimKey(node), claim{Token: a.token}
	err := putJSON(ctx, a.store.PutIfAbsent, key, own)
	if errors.Is(err, objectstore.ErrExists) {
		var found claim
		if err := getJSON(ctx, a.store, key, &found); err != nil {
			return err
		}
		if found.Token != a.token {
			return fmt.Errorf("%w: broker %d was restored into another data directory with the same "+
				"--peers and --name; restore all brokers with a new --name, or delete %s/%s if that directory "+
				"is gone and its cluster has never run", ErrRemoteInUse, node, a.store, key)
		}
		err = putJSON(ctx, a.store.Put, key, own)
	}
	if err != nil {
		return fmt.Errorf("--remote-storage: %w", err)
	}
	a.listed = map[string]int64{}
	for o, err := range a.store.List(ctx, a.owner+"/") {
		if len(a.listed) == listedMax {
			err = fmt.Errorf("%s/%s has more than %d objects", a.store, a.owner, listedMax)
		}
		if err != nil {
			return err
		}
		a.listed[o.Key] = o.Bytes
	}
	return tier.PutMarker(ctx, a.store, a.owner)
}

// writeTierStates writes the states of a single node, and clears those of an earlier restore. A
// broker has them in its Raft logs.
func (r *run) writeTierStates() error {
	for _, p := range r.replicas {
		dir, want := r.logDir(p, int(progress.PartitionLog)), p.uploads.State
		if r.image.IsCluster() {
			want = tier.State{}
		}
		_, err := r.o.FS.Stat(r.o.FS.PathJoin(dir, datadir.Tier))
		if want.Area == "" && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := datadir.WriteTier(r.o.FS, dir, want); err != nil {
			return err
		}
	}
	return nil
}

// collect announces that the directory is complete, and deletes the objects of earlier backups that
// no broker needs any more. The last replica of a partition to finish an update does so.
func (r *run) collect(ctx context.Context) error {
	a := r.remote
	if a == nil {
		return nil
	}
	if err := putJSON(ctx, a.store.Put, a.claimKey(r.o.NodeID), claim{a.token, r.digest}); err != nil {
		return err
	}
	// A broker changes its claim before it uploads, so these reads must follow the listing.
	differs := map[int32]bool{}
	for _, node := range slices.Sorted(maps.Keys(r.o.Peers)) {
		var c claim
		switch err := getJSON(ctx, a.store, a.claimKey(node), &c); {
		case err != nil && !errors.Is(err, objectstore.ErrNotFound):
			return err
		case c.Digest != r.digest: // A broker whose claim is missing may have any backup.
			differs[node] = true
		}
	}
	for _, key := range r.garbage(differs) {
		if err := a.store.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// garbage returns the listed keys that can go, given the brokers that may have another backup.
func (r *run) garbage(differs map[int32]bool) (keys []string) {
	isArea, isSettled, isNeeded := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for t := range r.image.EachTopic() {
		isArea[metadata.RemoteArea("", t)] = true
	}
	for _, p := range r.replicas {
		prefix, g := tier.Prefix(p.uploads.State.Area, p.Index), r.image.ReplicaGroup(p.meta.Group)
		isSettled[prefix] = g == nil ||
			!slices.ContainsFunc(g.Nodes(), func(node int32) bool { return differs[node] })
		for _, name := range p.uploads.referenced {
			isNeeded[prefix+name] = true
		}
	}
	for key := range r.remote.listed {
		prefix, name := path.Split(key)
		isOfDeletedTopic := len(differs) == 0 && !isArea[path.Dir(path.Dir(key))]
		if !isNeeded[key] && (isSettled[prefix] || isOfDeletedTopic) && tier.IsImported(name) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func getJSON(ctx context.Context, s objectstore.Store, key string, v any) error {
	object, err := s.Get(ctx, key)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewDecoder(object).Decode(v), object.Close()); err != nil {
		return fmt.Errorf("read %s/%s: %w", s, key, err)
	}
	return nil
}

func putJSON(
	ctx context.Context, put func(context.Context, string, []byte) error, key string, v any,
) error {
	data, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode %s: %w", key, err)
	}
	return put(ctx, key, data)
}
