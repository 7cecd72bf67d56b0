package config

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/location"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// Remote holds the settings of tiered storage.
type Remote struct {
	Location    string // a directory or s3://BUCKET/PREFIX; empty without tiered storage
	S3          location.S3
	DeleteDelay time.Duration
	CacheBytes  int64 // serve replaces 0 by its default
}

const (
	deleteDelayMin, deleteDelayMax = time.Second, 10 * 365 * 24 * time.Hour
	remoteCacheMin                 = 4 << 20
	// directoryWait limits the check of a directory, which blocks if its file server is down.
	directoryWait = 2 * time.Second
)

func (c *Config) checkRemote() error {
	r, dataDir := c.Remote, c.DataDir
	if r.CacheBytes != 0 && r.CacheBytes < remoteCacheMin {
		return usage.Errorf("--remote-cache-size is %s; want at least %s, or 0 for the default",
			flagvalue.FormatSize(r.CacheBytes), flagvalue.FormatSize(remoteCacheMin))
	}
	if r.Location == "" {
		return nil
	}
	result, timer := make(chan error, 1), clock.Real().NewTimer(directoryWait)
	defer timer.Stop()
	// This goroutine ends when the file system responds. The select waits for it, up to the timer.
	go func() {
		_, err := r.locate(dataDir)
		result <- err
	}()
	select {
	case err := <-result:
		if err != nil {
			return usage.Errorf("--remote-storage: %v", err)
		}
	case <-timer.C(): // The first use of the store repeats the check.
	}
	return nil
}

func (r Remote) locate(dataDir string) (location.Location, error) {
	l, err := location.Parse(r.Location)
	switch _, comment, _ := strings.Cut(r.Location, " #"); {
	case err != nil:
		return l, err
	case comment != "":
		return l, fmt.Errorf("%q would be part of the name; put the comment on a line of its own",
			"#"+comment)
	case l.IsIn(dataDir):
		return l, fmt.Errorf("%s is in the data directory %s; name a directory on another disk, or "+
			"s3://BUCKET/PREFIX", l.Dir, dataDir)
	}
	return l, l.Check(r.S3)
}

// LocationProblem is empty unless the location looks like a bucket without its s3://.
func (r Remote) LocationProblem() string { return location.MissingScheme(r.Location, r.S3) }

// RemoteOptions returns the settings of tiered storage. It does not call the store.
func (c *Config) RemoteOptions() tier.Config {
	r, dataDir := c.Remote, c.DataDir
	o := tier.Config{CacheBytes: r.CacheBytes, DeleteDelay: r.DeleteDelay}
	if r.Location != "" {
		o.Open = func(ctx context.Context) (objectstore.Store, error) {
			l, err := r.locate(dataDir)
			if err != nil {
				return nil, err
			}
			return l.Open(ctx, clock.Real(), r.S3)
		}
	}
	return o
}

func (r Remote) brokerConfig() api.BrokerConfig {
	return api.BrokerConfig{
		Name: "remote.log.storage.system.enable", Type: metadata.ConfigBoolean,
		Value: strconv.FormatBool(r.Location != ""), Set: r.Location != "",
		Doc: "Whether topics can use tiered storage (--remote-storage).",
	}
}
