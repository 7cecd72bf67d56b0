package recovery

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// These tests follow the manual's recovery procedures that need no remote storage. After each, they let the
// collectors run, and compare all that was acknowledged. TestFullDisks has the remedies for a full disk.

func TestRecoveryOfANode(t *testing.T) {
	follow(t, harness.PrepareSingle(t, siteFlags...), []procedure{
		{"copy the directory to a healthy disk after a crash", moveToAnotherDisk},
		{"rebuild derived files", rebuildDerivedFiles},
		{"return to a copy, and back", returnToACopy},
		{"give up a lost partition", giveUpPartition},
		{"restore a topic under another name", restoreUnderAnotherName},
		{"restore a deleted topic", restoreDeletedTopic},
		{"restore a topic, and skip its overdue records", restoreTopicAndSkip},
		{"restore a queue", restoreQueue},
		{"restore only some topics", restoreSomeTopics},
		{"restore a node with an offline partition", restoreAfterCorruption},
		{"repair a damaged backup", repairBackup},
		{"accept a server that is behind its backups", acceptRollback},
		{"take over with a standby", takeOver},
		{"save the records of an offline partition", saveRecords},
	})
}

func TestRecoveryOfABroker(t *testing.T) {
	follow(t, harness.PrepareCluster(t, make([]string, 3), siteFlags...), []procedure{
		{"repair a batch and a Raft log", repairReplicas},
		{"replace a disk with corrupt metadata", replaceDisk},
		{"accept the loss of an only replica", acceptLoss},
		{"end a second cluster", endSecondCluster},
		{"remove a dead broker", removeDeadBroker},
	})
}

func TestRecoveryOfACluster(t *testing.T) {
	follow(t, harness.PrepareCluster(t, make([]string, 3), siteFlags...), []procedure{
		{"restore all brokers from copies", restoreFromCopies},
		{"recover from the loss of a majority", recoverMajority},
		{"restore a deleted topic and a queue", func(s *site) { restoreDeletedTopic(s); restoreQueue(s) }},
		{"restore a cluster, and skip what was due before it failed", restoreCluster},
		{"restore a partial backup", restorePartialBackup},
		{"take over with a majority of a standby", takeOver},
	})
}

func moveToAnotherDisk(s *site) {
	b := s.Broker(1)
	b.Kill()
	dir := s.copyOf(b)
	s.Must(os.RemoveAll(filepath.Join(dir, "reserve")))
	s.replace(b, dir)
	b.Up()
}

func rebuildDerivedFiles(s *site) {
	b := s.Broker(1)
	b.Stop()
	s.Must(os.RemoveAll(filepath.Join(b.DataDir(), "index")))
	for _, path := range s.Files(b, "topics/*/0*index") {
		s.Must(os.WriteFile(path, []byte("not an index"), 0o600))
	}
	b.Up()
}

// returnToACopy also checks that the directory which the operator has moved away still has the later records.
func returnToACopy(s *site) {
	b := s.Broker(1)
	b.Stop()
	monday, atMonday := s.copyOf(b), s.remember()
	b.Up()
	s.write()
	b.Stop()
	old, atOld := s.copyOf(b), s.remember()
	s.replace(b, monday)
	atMonday()
	b.Up()
	s.write()
	s.collect()
	s.compare(operator.BusyTopic)
	s.compareState()
	b.Stop()
	s.replace(b, old)
	atOld()
	b.Up()
}

func restoreUnderAnotherName(s *site) {
	s.do(0, fmt.Sprintf("topic restore %s %s --as monday --no-groups", operator.BusyTopic, s.backUp()))
	s.collect()
	s.compare("monday")
	s.do(0, "topic delete monday --yes")
}

func restoreDeletedTopic(s *site) {
	location := s.backUp()
	s.do(0, "topic delete --yes "+operator.BusyTopic)
	s.do(0, fmt.Sprintf("topic restore %s %s", operator.BusyTopic, location))
	s.do(0, "restore finish --overdue deliver --topic "+operator.BusyTopic)
}

// restoreQueue first loses both topics but keeps the group, and then loses the group too. The jobs that came
// after the backup are gone, and the one that was finished after it runs again.
func restoreQueue(s *site) {
	location, atBackup := s.backUp(), s.remember()
	for _, accident := range [][]string{
		{"topic delete " + queue, "topic delete " + deadLetters},
		{"queue delete " + queue},
	} {
		s.withClient(s.work)
		for _, words := range accident {
			s.do(0, words+" --yes")
		}
		for _, topic := range []string{deadLetters, queue} {
			s.do(0, fmt.Sprintf("topic restore %s %s", topic, location))
			s.do(0, "restore finish --overdue deliver --topic "+topic)
		}
		atBackup()
		s.compareQueue()
	}
}

// makeOverdue adds a one-off and a recurring record that are due. A pause keeps them pending until the backup.
func (s *site) makeOverdue() {
	s.do(0, "schedule pause --topic "+operator.BusyTopic)
	s.do(0, "schedule put -p 0 --id once --value skipped --in 1ms --topic "+operator.BusyTopic)
	s.do(0, "schedule put -p 0 --id daily --value skipped --in 1ms --every 24h --topic "+operator.BusyTopic)
}

// scheduleSpared adds an overdue record, and expects it as the next record of its partition. The result is a time
// between the due times of the earlier records and its own.
func (s *site) scheduleSpared() (between time.Time) {
	between = time.Now().Add(5 * time.Millisecond)
	s.Next++
	s.Acked[0][slices.Max(slices.Collect(maps.Keys(s.Acked[0])))+1] = s.Next
	s.withClient(func(cl *kgo.Client) {
		value := operator.BusyValue(s.Next)
		s.ProduceAll(cl, []*kgo.Record{{Topic: operator.BusyTopic, Value: value, Headers: []kgo.RecordHeader{
			{Key: "chronos-schedule-delay", Value: []byte("10ms")},
		}}})
	})
	return between
}

// skipOverdue finishes a restore. The recurring record of makeOverdue must stay pending.
func (s *site) skipOverdue(flags string) {
	s.do(0, "schedule resume --topic "+operator.BusyTopic)
	s.do(0, "restore finish --overdue skip "+flags)
	s.compare(operator.BusyTopic) // A skipped record would have come before the spared one.
	s.do(0, "schedule list --topic "+operator.BusyTopic, "daily")
	s.do(0, "schedule cancel --id daily --topic "+operator.BusyTopic)
}

func restoreTopicAndSkip(s *site) {
	s.makeOverdue()
	location := s.backUp()
	s.do(0, "topic delete --yes "+operator.BusyTopic)
	s.do(0, fmt.Sprintf("topic restore %s %s", operator.BusyTopic, location))
	s.scheduleSpared() // A skip drops only restored records.
	s.skipOverdue("--topic " + operator.BusyTopic)
}

// giveUpPartition loses the directory of a partition that has records in the same shared files as the others.
func giveUpPartition(s *site) {
	const lost = operator.BusyPartitions - 1
	b := s.Broker(1)
	m, err := harness.Metadata(b.Addr(), operator.BusyTopic)
	s.Must(err)
	b.Stop()
	s.Must(os.RemoveAll(s.Files(b, fmt.Sprintf("topics/%s-%d", metadata.TopicID(m.Topics[0].TopicID), lost))[0]))
	b.AddArgs("--accept-loss")
	b.Up()
	b.AddArgs("--accept-loss=false")
	s.do(0, "group reset g --shift-by 0")
	clear(s.Acked[lost])
}

func restoreSomeTopics(s *site) {
	s.do(0, "topic create unwanted --partitions 1")
	location := s.backUp()
	s.Broker(1).Kill()
	s.restoreDirectories(location, fmt.Sprintf("--topic %s --topic %s --topic %s", operator.BusyTopic, queue, deadLetters))
	s.finishRestore()
	s.finally = func() {
		if out := s.do(0, "topic list"); strings.Contains(out, "unwanted") {
			s.Errorf("the restore has brought another topic back:\n%s", out)
		}
	}
}

func restoreAfterCorruption(s *site) {
	b, location := s.Broker(1), s.backUp()
	b.Stop()
	s.corruptRecord(b, s.Next)
	s.Chronos(1, "log verify --data-dir "+b.DataDir())
	s.restore(location, s.newestBackup(location))
}

// repairBackup puts a damaged chunk back, and then replaces it by a new backup, which a prune must keep whole.
func repairBackup(s *site) {
	location, chunk := s.backUp(), ""
	s.Must(filepath.WalkDir(filepath.Join(location, "chunks"), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			chunk = path
		}
		return err
	}))
	for _, code := range []int{1, 0, 1} {
		s.flip(chunk, 20)
		s.Chronos(code, "backup verify "+location)
	}
	s.do(0, "backup create --rate 0 --keep 1 "+location)
	s.Broker(1).Kill()
	s.restore(location, s.newestBackup(location))
}

// acceptRollback checks that the pinned backup keeps the records that the server has lost.
func acceptRollback(s *site) {
	b := s.Broker(1)
	b.Stop()
	monday := s.copyOf(b)
	b.Up()
	s.write()
	location := s.backUp()
	pinned := s.newestBackup(location)
	b.Stop()
	s.replace(b, monday)
	b.Up()
	s.do(1, "backup create "+location, "--accept-rollback")
	s.Chronos(0, "backup pin "+location)
	s.do(0, "backup create --rate 0 --accept-rollback --keep 1 "+location)
	b.Stop()
	s.restore(location, pinned)
}

// takeOver loses the primary and the storage. The third broker of a standby starts empty.
func takeOver(s *site) {
	location := s.backUp()
	binary, err := harness.Binary()
	s.Must(err)
	var dirs []string
	var followers []*harness.Process
	for _, node := range s.Nodes()[:len(s.Nodes())/2+1] {
		dir := filepath.Join(s.TempDir(), "standby")
		args := strings.Fields(s.restoreWords(location, node, dir) + " --follow --interval 500ms")
		p, err := harness.Launch{Binary: binary, Args: args}.Spawn()
		s.Must(err)
		defer operator.KillIfRunning(p)
		dirs, followers = append(dirs, dir), append(followers, p)
	}
	awaitNewest := func() {
		id := s.newestBackup(location)
		for _, p := range followers {
			s.awaitText(p.Logs, id)
		}
	}
	awaitNewest()
	s.write()
	s.do(0, "backup create --rate 0 "+location)
	awaitNewest()
	s.each((*harness.Server).Kill)
	s.each((*harness.Server).Wipe)
	for i, p := range followers {
		s.Must(p.Stop())
		s.replace(s.Brokers[i], dirs[i])
		s.Brokers[i].Spawn()
	}
	for i := range followers {
		s.Brokers[i].AwaitUp()
	}
	s.finishRestore()
}

func (s *site) awaitText(read func() string, want string) {
	s.Helper()
	s.Await(func() error {
		if text := read(); !strings.Contains(text, want) {
			return fmt.Errorf("no %q in:\n%s", want, text)
		}
		return nil
	})
}

// saveRecords checks that the dump has every record but the corrupt one, including those that only the
// journal had at a crash.
func saveRecords(s *site) {
	b := s.Broker(1)
	recreate := func() {
		s.do(0, "topic delete --yes "+operator.BusyTopic)
		s.do(0, fmt.Sprintf("topic create %s --partitions %d", operator.BusyTopic, operator.BusyPartitions))
		for _, offsets := range s.Acked {
			clear(offsets)
		}
		s.rounds = 0
	}
	recreate() // This keeps the dump small, and its values valid text.
	s.Next, s.lastUnsure = 0, 0
	s.write()
	s.write()
	b.Stop()
	b.Up()
	s.write()
	b.Kill()
	s.corruptRecord(b, 1)
	b.Up()
	if _, err := s.ReadAll(operator.BusyTopic); err == nil {
		s.Fatal("the corrupt partition is served")
	}
	b.Stop()
	saved := map[string]int{}
	out := s.Chronos(1, "log dump --records --value-bytes 1000000000 -o json "+b.DataDir(), "round-1.", "round-3.")
	isPartition := false
	for line := range strings.Lines(out) {
		var r struct{ Kind, File, Value string }
		if json.Unmarshal([]byte(line), &r) == nil && r.File != "" {
			isPartition = strings.HasPrefix(r.File, filepath.Join(b.DataDir(), "topics"))
		} else if isPartition {
			saved[r.Value]++
		}
	}
	const each = operator.BusyPartitions
	for n, want := range map[uint64]int{1: each - 1, 2: each, 3: each} {
		if got := saved[string(operator.BusyValue(n))]; got < want {
			s.Errorf("the dump has record %d of %d partitions, want %d", n, got, want)
		}
	}
	b.Up()
	recreate()
}

func repairReplicas(s *site) {
	s.compare(operator.BusyTopic) // Every replica has the newest record.
	s.Broker(1).Stop()
	s.corruptRecord(s.Broker(1), s.Next)
	s.Broker(1).Up()
	s.compare(operator.BusyTopic)
	s.do(0, "cluster wait")
	s.Broker(2).Stop()
	s.flip(s.Files(s.Broker(2), "groups/[1-9]*/*.log")[0], 70)
	s.Broker(2).Up()
}

func replaceDisk(s *site) {
	b := s.Broker(3)
	b.Stop()
	s.flip(filepath.Join(b.DataDir(), "broker"), 10)
	if err := b.TryUp(); err == nil || !strings.Contains(err.Error(), "empty data directory") {
		s.Fatalf("the start does not advise an empty directory: %v", err)
	}
	b.Wipe()
	b.Up()
	s.do(0, "cluster wait")
}

// acceptLoss also takes a partial backup meanwhile, which must have the other topics whole.
func acceptLoss(s *site) {
	b := s.Broker(3)
	s.fillScratch(3)
	b.Kill()
	b.Wipe()
	if err := b.TryUp(); err == nil || !strings.Contains(err.Error(), "--accept-loss") {
		s.Fatalf("the empty directory is not refused: %v", err)
	}
	location, id := s.backUpPartially()
	b.AddArgs("--accept-loss")
	b.Up()
	b.AddArgs("--accept-loss=false")
	s.do(0, "cluster wait")
	s.do(0, fmt.Sprintf("topic restore %s %s --as saved --no-groups --backup %s", operator.BusyTopic, location, id))
	s.compare("saved")
	s.do(0, "topic delete saved --yes")
}

// backUpPartially takes a backup while partitions of fillScratch have no leader. It is newer than the complete one.
func (s *site) backUpPartially() (location, id string) {
	location = s.TempDir()
	s.do(0, "backup create --rate 0 --exclude-topic scratch "+location) // This waits for the elections.
	s.write()
	out := s.do(1, "backup create --rate 0 --timeout 5s "+location, "created partial backup ")
	_, out, _ = strings.Cut(out, "created partial backup ")
	return location, strings.Fields(out)[0]
}

func restorePartialBackup(s *site) {
	s.fillScratch(3)
	s.Broker(3).Kill()
	location, id := s.backUpPartially()
	s.Broker(1).Kill()
	s.Broker(2).Kill()
	s.restoreDirectories(location, "--allow-partial --backup "+id)
	s.finishRestore()
}

func endSecondCluster(s *site) {
	s.each((*harness.Server).Kill)
	s.Broker(1).Wipe()
	alone := harness.BrokerArgs(1, s.PeerAddrs[0], "--peers", "1@"+s.PeerAddrs[0])
	second := harness.Start(s.T, harness.Options{Args: alone})
	// A broker refuses to start if only the second cluster responds, so these must find each other first.
	second.Stop()
	s.Broker(2).Spawn()
	s.Broker(3).Spawn()
	s.Broker(2).AwaitUp()
	s.Broker(3).AwaitUp()
	second.Up()
	s.awaitText(func() string { _, body := second.Health(); return body }, "other_cluster")
	second.Stop()
	s.Broker(1).Up()
}

func removeDeadBroker(s *site) {
	s.Join(siteFlags...)
	s.operator().AwaitAllUp()
	s.Broker(3).Kill()
	s.Forget(3)
	s.operator().Do("cluster remove 3 --yes")
}

// restoreFromCopies expects all that the newest copy has.
func restoreFromCopies(s *site) {
	copies := map[*harness.Server]string{}
	for _, node := range []int32{3, 2, 1} {
		b := s.Broker(node)
		s.write()
		s.awaitReplicated()
		b.Stop()
		copies[b] = s.copyOf(b)
		b.Up()
		s.do(0, "cluster wait")
	}
	s.each((*harness.Server).Kill)
	s.each(func(b *harness.Server) { s.replace(b, copies[b]) })
	s.each(func(b *harness.Server) {
		b.Spawn()
		s.Await(func() error { _, err := s.operator().Status(1); return err })
	})
	s.recoverCluster("")
	s.operator().AwaitAllUp()
	s.do(0, "cluster wait")
	s.do(0, "group reset g --shift-by 0")
}

// awaitReplicated waits until every broker has all that was acknowledged, so that no loss is excused.
func (s *site) awaitReplicated() {
	s.compareQueue()
	s.compare(operator.BusyTopic)
	s.Await(func() error {
		_, err := s.ReadAll("__consumer_offsets")
		return err
	})
}

// recoverCluster repeats the command until the survivor has seen which brokers are there.
func (s *site) recoverCluster(flags string) {
	o := s.operator()
	s.Await(func() error {
		out, err := o.Outcome(o.Spawn(1, "cluster recover --accept-loss "+flags))
		if err == nil {
			s.LogStep("%s", out)
		}
		return err
	})
}

// recoverMajority starts the empty brokers before the recovery, and again if they exit, as Kubernetes does.
func recoverMajority(s *site) {
	s.fillScratch(2, 3)
	s.awaitReplicated()
	for _, b := range s.Brokers[1:] {
		b.Kill()
	}
	for _, b := range s.Brokers[1:] {
		b.Wipe()
		b.Spawn()
	}
	s.recoverCluster("--lost 2,3 --accept-empty")
	for _, b := range s.Brokers[1:] {
		s.Await(func() error {
			if operator.HasExited(b.Process()) { // Before the recovery, a broker that had an only replica may be refused.
				b.AwaitExit(*operator.Timeout)
				b.Spawn()
			}
			_, err := harness.Metadata(b.Addr())
			return err
		})
	}
	s.operator().AwaitAllUp()
	s.do(0, "cluster wait")
}

func restoreCluster(s *site) {
	s.makeOverdue()
	failure := s.scheduleSpared()
	location := s.backUp()
	s.each((*harness.Server).Kill)
	s.restoreDirectories(location, "--backup "+s.newestBackup(location))
	s.UpAll()
	s.do(0, "cluster wait")
	s.skipOverdue("--as-of " + failure.UTC().Format(time.RFC3339Nano))
	s.operator().Do("cluster balance --yes")
}
