package tiers

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/seaweed"
)

// expectRefusal checks that neither a new topic nor an existing one can turn tiering on.
func (w world) expectRefusal(parts ...string) {
	w.Helper()
	w.Create("old")
	w.AwaitInSync()
	for _, words := range []string{"topic create new", "topic alter old"} {
		err := w.chronos(words + tiered)
		if strings.Contains(fmt.Sprint(err), "no response") {
			w.Errorf("the error blames the network: %v", err)
		}
		for _, part := range parts {
			if !strings.Contains(fmt.Sprint(err), part) {
				w.Errorf("%s returns %v, want an error with %q", words, err, part)
			}
		}
	}
}

func TestUnsharedDirectory(t *testing.T) {
	harness.Parallel(t)
	shared, own := t.TempDir(), t.TempDir()
	c := harness.PrepareCluster(t, make([]string, 3), "--remote-storage", shared)
	c.Broker(3).AddArgs("--remote-storage", own)
	w := start(t, c)
	w.expectRefusal("--remote-storage must name the same bucket or shared directory")
	c.Broker(3).AddArgs("--remote-storage", shared)
	w.expectAcceptance(c.Broker(3))
}

// expectAcceptance restarts a broker whose settings are now right.
func (w world) expectAcceptance(s *harness.Server) {
	w.Helper()
	s.Stop()
	s.Up()
	w.AwaitInSync()
	w.Must(w.chronos("topic create new" + tiered))
}

func TestWrongCredentials(t *testing.T) {
	harness.Parallel(t)
	store := startStore(t)
	for name, keys := range map[string]seaweed.Keys{
		"wrong secret": {ID: store.Admin.ID, Secret: "wrong"}, "read only": store.Reader,
	} {
		t.Run(name, func(t *testing.T) {
			c := useBucket(harness.PrepareCluster(t, make([]string, 3)), store)
			c.Broker(3).AddEnv(store.Env(keys)...)
			w := start(t, c)
			w.expectRefusal("access denied", "s3://"+seaweed.Bucket)
			c.Broker(3).AddEnv(store.Env(store.Admin)...)
			w.expectAcceptance(c.Broker(3))
		})
	}
}

// TestTwoClustersInOneBucket also gives both the same prefix, and the same name for their topics.
func TestTwoClustersInOneBucket(t *testing.T) {
	harness.Parallel(t)
	store := startStore(t)
	fill := func(line string) world {
		w := start(t, useBucket(harness.PrepareSingle(t), store))
		w.Must(w.chronos("topic create orders --partitions 1 --config local.retention.ms=1" + tiered))
		harness.Kcat(t, w.Addrs()[0], line, "-P", "-t", "orders")
		w.awaitRemote("orders")
		return w
	}
	keeper := fill("kept\n")
	// A leader's first root lists no records. It becomes garbage, which a collection may select at any time.
	lasting := func() []string {
		return slices.DeleteFunc(keeper.objects(store), func(key string) bool {
			return strings.Contains(key, "/0-1-") || strings.HasSuffix(key, ".garbage")
		})
	}
	kept := lasting()
	deleter := fill("deleted\n")
	if all := lasting(); len(kept) == 0 || len(all) != 2*len(kept) {
		t.Fatalf("the first cluster has stored %q, and both %q", kept, all)
	}
	deleter.Must(deleter.chronos("topic delete orders --yes"))
	deleter.Await(func() error {
		isOthers := func(key string) bool { return path.Dir(key) != path.Dir(kept[0]) }
		if left := keeper.objects(store); slices.ContainsFunc(left, isOthers) || !slices.Equal(lasting(), kept) {
			return fmt.Errorf("the bucket has %q, want %q", left, kept)
		}
		return nil
	})
	keeper.Broker(1).Restart()
	if got := harness.Kcat(t, keeper.Addrs()[0], "", "-C", "-e", "-t", "orders"); got.Stdout != "kept\n" {
		t.Errorf("the other cluster's topic has %+v", got)
	}
}

// objects returns the keys of the objects of all clusters' topics.
func (w world) objects(store *seaweed.Server) (keys []string) {
	client, err := store.Client()
	w.Must(err)
	for o := range client.ListObjectsIter(w.Context(), seaweed.Bucket, minio.ListObjectsOptions{Recursive: true}) {
		w.Must(o.Err)
		if filepath.Ext(o.Key) != "" {
			keys = append(keys, o.Key)
		}
	}
	slices.Sort(keys)
	return keys
}
