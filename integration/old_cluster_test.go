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
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var oldBrokersCommit = flag.String("oldbrokers.commit", "",
	"commit of the binary in CHRONOS_BIN, which is to write data directories for TestOldBrokers")

const (
	// lastSingle is a data directory written by the last commit without cluster support.
	lastSingle = "../cmd/chronos/testdata/data-65959b8.tar.zst"
	// firstBrokers has the data directories of three brokers in the first cluster format.
	firstBrokers = "testdata/brokers-75c7acc.tar.zst"
	// brokers050 has the data directories and a backup of three brokers of version 0.5.0.
	brokers050 = "testdata/brokers-2d68c95.tar.zst"
	// brokers070 has the same of version 0.7.0.
	brokers070 = "testdata/brokers-6dbec8c.tar.zst"
)

// oldBrokerVersions has the version of each archive.
var oldBrokerVersions = map[string]archivetest.Version{
	firstBrokers: {Format: 5, Level: 1},
	brokers050:   {Format: 5, Level: 5},
	brokers070:   {Format: 7, Level: 7},
}

// oldArgs returns flags that make a server trust the clock, however old its data directory is.
func oldArgs() []string {
	return []string{"--max-downtime=0", "--max-clock-jump=0", "--journal-size=64MiB"}
}

// TestOldNodeGrows starts from the data directory of a released single node that was killed. It
// grows the node into a cluster of three, which must then survive the loss of the first broker.
func TestOldNodeGrows(t *testing.T) {
	harness.Parallel(t)
	k := growOld(t)
	k.await("the first broker has all data", k.verify)
	k.joinTwo()
	k.await("three brokers have all data", k.verify)
	k.Broker(1).Kill()
	k.connect(2, 3)
	k.await("the two new brokers have all data", k.verify)
	k.resume()
	k.await("the records of the paused topic are delivered", k.verify)
}

// growOld starts the directory of a single node as a cluster of one.
func growOld(t *testing.T) *oldCluster {
	t.Helper()
	k := readOldCluster(t, archivetest.Unpack(t, lastSingle))
	single := harness.Prepare(t, harness.Options{DataDir: filepath.Join(k.dir, "data"), Args: oldArgs()})
	k.Cluster = harness.Grow(t, single)
	k.connect(1)
	return k
}

// joinTwo adds two brokers, waits until their replicas are in sync, and writes new data through the
// cluster.
func (k *oldCluster) joinTwo() {
	k.t.Helper()
	k.Join(oldArgs()...)
	k.Join(oldArgs()...)
	k.connect(1, 2, 3)
	k.await("all brokers have their replicas", k.inSync)
	k.addData()
	k.await("all are in sync", k.inSync)
}

// TestOldBrokers opens the data directories of three released brokers that were killed. Each
// archive is named after the commit that wrote it. When a format changes, add an archive with
// TestWriteOldBrokers and keep the existing ones.
func TestOldBrokers(t *testing.T) {
	harness.Parallel(t)
	files, err := filepath.Glob("testdata/brokers-*.tar.zst")
	if err != nil || len(files) == 0 {
		t.Fatal("there are no old directories of brokers: ", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			k, version := prepareOldBrokers(t, file), oldBrokerVersions[file]
			for _, s := range k.Brokers {
				version.Expect(t, s.DataDir())
				inspectFiles(t, true, "log", "verify", "--data-dir", s.DataDir())
			}
			k.UpAll()
			k.connect(1, 2, 3)
			k.checkContents(version)
			for i, s := range k.Brokers {
				if strings.Contains(s.Logs(), "rebuilding it from the leader") {
					t.Errorf("broker %d could not use its own replica", i+1)
				}
			}
		})
	}
}

// checkContents checks all that TestWriteOldBrokers has written. It then stops the brokers, which must
// have raised their feature level.
func (k *oldCluster) checkContents(version archivetest.Version) {
	k.t.Helper()
	k.await("all data is readable", k.verify)
	if len(k.Brokers) > 1 {
		k.await("all are in sync", k.inSync)
	}
	k.resume()
	k.await("the records of the paused topic are delivered", k.verify)
	if version.HasCutoffs() {
		checkCutoffs(cutoffsOperator(k.t, k.Cluster))
	}
	for _, s := range k.Brokers {
		s.Stop()
		archivetest.ExpectRaised(k.t, s.DataDir())
	}
}

// prepareOldBrokers unpacks the brokers and gives them new addresses. The addresses in --peers
// override those in the stored metadata.
func prepareOldBrokers(t *testing.T, file string) *oldCluster {
	t.Helper()
	k := readOldCluster(t, archivetest.Unpack(t, file))
	k.hasAddedData = true
	k.Cluster = harness.PrepareCluster(t, []string{k.dirOf(1), k.dirOf(2), k.dirOf(3)}, oldArgs()...)
	return k
}

func (k *oldCluster) dirOf(node int) string { return filepath.Join(k.dir, fmt.Sprint("broker-", node)) }

// TestWriteOldBrokers has released brokers write an archive for TestOldBrokers. The cluster grows
// from a single node, so it has all kinds of single-node data, and groups from both before and
// after the growth. It also has cancelled and replaced jobs. The archive includes a backup of it.
func TestWriteOldBrokers(t *testing.T) {
	if *oldBrokersCommit == "" {
		t.Skip("it is run for each format that is to be kept, with CHRONOS_BIN and -oldbrokers.commit")
	}
	k := growOld(t)
	k.joinTwo()
	writeCutoffs(t, k.Cluster)
	k.connect(1, 2, 3)
	k.await("all are in sync", k.inSync)
	inspectFiles(t, true, "backup", "create", k.backupDir(), "--bootstrap", k.broker.Addr())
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

// TestCorruptBrokerAdvisesEmptyStart checks the advice to start a corrupt broker with an empty
// data directory. A backup of the directory would be older than the state that the other brokers
// expect of it.
func TestCorruptBrokerAdvisesEmptyStart(t *testing.T) {
	harness.Parallel(t)
	k := prepareOldBrokers(t, firstBrokers)
	for i, pattern := range []string{"metadata/snapshot", "groups/0/*.log"} {
		s := k.Brokers[i]
		files, err := filepath.Glob(filepath.Join(s.DataDir(), pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("there is no %s: %v", pattern, err)
		}
		if i > 0 { // Stop cleanly first, because after a kill the journal would repair the log.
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
			for i := range 32 { // A single byte could be in a batch's leader epoch, which is unused here.
				data[len(data)/2+i] ^= 1
			}
			if err := os.WriteFile(files[0], data, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		write()
		if err := s.TryUp(); !errors.Is(err, harness.ErrExited) ||
			!strings.Contains(s.Logs(), "with an empty data directory") {
			t.Fatalf("with corruption in %s: %v", pattern, err)
		}
		write()
	}
}
