package integration

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/integration/harness"
)

var oldBrokersCommit = flag.String("oldbrokers.commit", "",
	"commit of the binary in CHRONOS_BIN, which is to write data directories for TestOldBrokers")

const (
	// lastSingle was written by the last commit before there were clusters.
	lastSingle = "../cmd/chronos/testdata/data-65959b8.tar.zst"
	// firstBrokers are three of the first format of a cluster.
	firstBrokers = "testdata/brokers-75c7acc.tar.zst"
)

// oldArgs let a server believe any time that has passed since its directory was written.
func oldArgs() []string {
	return []string{"--max-downtime=0", "--max-clock-jump=0", "--journal-size=64MiB"}
}

// TestOldNodeGrows: what a released single node has left when it was killed becomes a cluster of three, which then
// does without the first broker.
func TestOldNodeGrows(t *testing.T) {
	t.Parallel()
	k := growOld(t)
	k.await("the first broker has all", k.whole)
	k.joinTwo()
	k.await("three brokers have all", k.whole)
	k.Broker(1).Kill()
	k.meet(2, 3)
	k.await("the two that have joined have all", k.whole)
	k.resume()
	k.await("they deliver what the single node has held back", k.whole)
}

// growOld starts the directory of a single node as a cluster of one.
func growOld(t *testing.T) *kept {
	t.Helper()
	k := readKept(t, archivetest.Unpack(t, lastSingle))
	single := harness.Prepare(t, harness.Options{DataDir: filepath.Join(k.dir, "data"), Args: oldArgs()})
	k.Cluster = harness.Grow(t, single)
	k.meet(1)
	return k
}

// joinTwo returns when both have their copies, and the three have written something of their own.
func (k *kept) joinTwo() {
	k.t.Helper()
	k.Join(oldArgs()...)
	k.Join(oldArgs()...)
	k.meet(1, 2, 3)
	k.await("all have their copies", k.inSync)
	k.writeSince()
	k.await("all are in sync", k.inSync)
}

// TestOldBrokers opens what three released brokers have left when they were killed, each file named after the commit
// that wrote it. A change of a format gets a file of its own, from TestWriteOldBrokers; those that are there stay.
func TestOldBrokers(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/brokers-*.tar.zst")
	if err != nil || len(files) == 0 {
		t.Fatal("there are no old directories of brokers: ", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			k := prepareOldBrokers(t, file)
			for _, s := range k.Brokers {
				inspectFiles(t, true, "log", "verify", "--data-dir", s.DataDir())
			}
			k.UpAll()
			k.meet(1, 2, 3)
			k.await("all is there", k.whole)
			k.await("all are in sync", k.inSync)
			k.resume()
			k.await("what was held back is delivered", k.whole)
			for i, s := range k.Brokers {
				if strings.Contains(s.Logs(), "drops its copy") {
					t.Errorf("broker %d could not use its own copy", i+1)
				}
			}
		})
	}
}

// prepareOldBrokers gives them new addresses. Those of --peers count before those in the kept metadata.
func prepareOldBrokers(t *testing.T, file string) *kept {
	t.Helper()
	k := readKept(t, archivetest.Unpack(t, file))
	k.hasSince = true
	k.Cluster = harness.PrepareCluster(t, []string{k.dirOf(1), k.dirOf(2), k.dirOf(3)}, oldArgs()...)
	return k
}

func (k *kept) dirOf(node int) string { return filepath.Join(k.dir, fmt.Sprint("broker-", node)) }

// TestWriteOldBrokers lets released brokers write directories for TestOldBrokers. They have grown from a single node,
// so that they have all that one can hold, and groups of both origins.
func TestWriteOldBrokers(t *testing.T) {
	if *oldBrokersCommit == "" {
		t.Skip("it is run for each format that is to be kept, with CHRONOS_BIN and -oldbrokers.commit")
	}
	k := growOld(t)
	k.joinTwo()
	for _, s := range k.Brokers {
		s.Kill()
	}
	for i, s := range k.Brokers {
		if err := os.Rename(s.DataDir(), k.dirOf(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	archivetest.Pack(t, "testdata/brokers-"+*oldBrokersCommit+".tar.zst", k.dir)
}

// TestDamagedBrokerIsToldToStartEmpty: a copy of its directory would be older than what the others know of it.
func TestDamagedBrokerIsToldToStartEmpty(t *testing.T) {
	t.Parallel()
	k := prepareOldBrokers(t, firstBrokers)
	for i, pattern := range []string{"metadata/snapshot", "groups/0/*.log"} {
		s := k.Brokers[i]
		files, err := filepath.Glob(filepath.Join(s.DataDir(), pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("there is no %s: %v", pattern, err)
		}
		if i > 0 { // After a kill the journal would mend a log.
			k.UpAll()
			for _, s := range k.Brokers {
				s.Stop()
			}
		}
		data, err := os.ReadFile(files[0])
		if err != nil {
			t.Fatal(err)
		}
		write := func() {
			for i := range 32 { // One byte might be of a batch's leader epoch, which means nothing there.
				data[len(data)/2+i] ^= 1
			}
			if err := os.WriteFile(files[0], data, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		write()
		if err := s.TryUp(); !errors.Is(err, harness.ErrExited) ||
			!strings.Contains(s.Logs(), "start it with an empty data directory") {
			t.Fatalf("with damage in %s: %v", pattern, err)
		}
		write()
	}
}
