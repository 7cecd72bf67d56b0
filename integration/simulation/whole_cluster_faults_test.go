package simulation

import (
	"bytes"
	"maps"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// fault is one kind of failure that an incident can inject.
type fault struct {
	name    string // for -wholecluster.faults
	counted counter
	weight  int
	// begin injects the fault into m, and possibly into other machines. For a temporary fault it
	// returns a function that ends it.
	begin func(o *scenario, m *machine) (end func())
}

// Counters of faults.
const (
	flippedBits       counter = "bits flipped"
	flippedLastWrites counter = "last writes flipped"
	readErrorsOnOne   counter = "read errors on one broker"
	readErrorsOnAll   counter = "read errors on all brokers"
	failedReads       counter = "reads failed"
	hungDisks         counter = "disks hung"
	hungWrites        counter = "writes hung"
	emptyDisks        counter = "disks emptied"
	emptyFirstDisks   counter = "empty disks without a join address"
	restoredDisks     counter = "single disks restored"
	restoredClusters  counter = "clusters restored"
	lostMajorities    counter = "majorities lost"
	swappedAddresses  counter = "addresses swapped"
	staleNames        counter = "names stale"
	outages           counter = "outages"
)

var faults = []fault{
	{"flip", flippedBits, 8, (*scenario).flipBit},
	{"last-write", "bare majorities crashed", 2, (*scenario).flipLastWrite},
	{"read", readErrorsOnOne, 1, func(o *scenario, m *machine) func() { return o.failReads(m) }},
	{"read-all", readErrorsOnAll, 1, func(o *scenario, _ *machine) func() { return o.failReads(o.machines...) }},
	{"hang", hungDisks, 2, (*scenario).hangWrites},
	{"empty", emptyDisks, 3, (*scenario).emptyDisk},
	{"restore", restoredDisks, 2, (*scenario).restoreOne},
	{"restore-all", restoredClusters, 1, (*scenario).restoreAll},
	{"majority", lostMajorities, 1, (*scenario).loseMajority},
	{"swap", swappedAddresses, 1, (*scenario).swapAddresses},
	{"stale", staleNames, 1, (*scenario).staleAddresses},
	{"outage", outages, 1, (*scenario).outage},
}

// faultState records the faults injected into a machine. It survives restarts.
type faultState struct {
	flipped    []string // the files of this disk in which a bit was flipped
	isRestored bool
	// flippedIndex lists the corrupted index files of all incidents. The index is not scrubbed, so a
	// flipped bit may be detected arbitrarily late.
	flippedIndex []string
	backup       *vfs.Crash
	// These fields count the active faults. They are atomic where the index's own goroutines read
	// them.
	readFaults, indexReadFaults atomic.Int32
	hangFaults, keptDown        int
	hungFor                     time.Duration // duration of the current hung write
	hasFailedReads              atomic.Bool   // in this process
}

// mayExit reports whether a fault of the disk explains that the process ends with an error.
func (m *machine) mayExit() bool {
	return len(m.flipped) > 0 || m.isRestored || m.hasFailedReads.Load()
}

// isOfFlippedIndex reports whether an error names a file of the index in which a bit was flipped. The broker then
// exits, and its next start rebuilds the index.
func (m *machine) isOfFlippedIndex(err error) bool {
	return slices.ContainsFunc(m.flippedIndex, func(name string) bool { return strings.Contains(err.Error(), name) })
}

func (m *machine) hangs() bool { return m.blocked != nil }

// armFaults connects the process's disk to the machine's faultState.
func (m *machine) armFaults() {
	m.hasFailedReads.Store(false)
	m.disk.Add(vfs.Fault{Op: vfs.OpRead, If: m.refusesRead, Err: vfs.ErrIO})
	for _, op := range []vfs.Op{vfs.OpWrite, vfs.OpSync, vfs.OpSyncDir} {
		// The index writes on goroutines of its own, which the simulation cannot suspend.
		hangs := func(path string) bool { return otherPath(path) && m.hangFaults > 0 }
		m.disk.Add(vfs.Fault{Op: op, If: hangs, Before: m.hang})
	}
}

// refusesRead decides whether a read fails. The index retries by the real clock, so it gets single errors only.
func (m *machine) refusesRead(path string) bool {
	if m.readFaults.Load() == 0 || indexPath(path) && m.indexReadFaults.Add(-1) < 0 {
		return false
	}
	if !m.hasFailedReads.Swap(true) && otherPath(path) {
		m.f.totals[failedReads]++
	}
	return true
}

// hang suspends the task that writes. It may hold locks, so only the broker's heartbeat runs meanwhile.
func (m *machine) hang(path string) {
	if m.f.running == nil || m.blocked != nil || !m.isLive() {
		return
	}
	m.f.logf("broker %d hangs in a write to %s", m.id, path)
	m.f.totals[hungWrites]++
	m.blocked, m.hungFor = m.f.running, 0
	for m.hangFaults > 0 && m.f.await(m) == nil {
	}
	m.blocked = nil
}

func (o *scenario) hangWrites(m *machine) func() {
	o.logf("the disk of broker %d hangs", m.id)
	m.hangFaults++
	return func() { m.hangFaults-- }
}

// failReads makes all reads on the given machines fail. Consumers, restarts and lagging followers
// trigger the errors.
func (o *scenario) failReads(machines ...*machine) func() {
	for _, m := range machines {
		o.logf("reads fail on broker %d", m.id)
		m.indexReadFaults.Store(o.rng.Int32N(2))
		m.readFaults.Add(1)
		o.consume(m)
		if o.oneIn(4) {
			o.interrupt(m)
		}
	}
	return func() {
		for _, m := range machines {
			m.readFaults.Add(-1)
		}
	}
}

// interrupt ends a process by a stop, a kill or a power cut.
func (o *scenario) interrupt(m *machine) {
	switch choice := o.rng.IntN(3); {
	case choice == 0 && m.isUp() && m.hangFaults == 0 && m.isResponsive():
		o.stop(m)
	case choice == 1 && m.isLive():
		m.cutPower(o.rng.Float64(), o.rng)
	case m.isLive():
		o.logf("broker %d is killed", m.id)
	}
	o.end(m)
}

// keepDown keeps the operator from starting a machine until the function that it returns is called.
func (m *machine) keepDown() func() {
	m.keptDown++
	return func() { m.keptDown-- }
}

// outage stops or isolates a broker, to combine an ordinary failure with other faults.
func (o *scenario) outage(m *machine) func() {
	if o.oneIn(3) {
		o.isolate(m)
		return func() { o.drops = nil }
	}
	o.interrupt(m)
	return m.keepDown()
}

// fileKinds classifies the files of a data directory, so that small files are hit as often as large
// ones. The first match applies.
var fileKinds = []struct {
	counted counter
	weight  int
	part    string // substring of the path
}{
	{"flips in Raft logs", 2, "/groups/"},
	{"flips in the metadata", 2, "/metadata/"},
	{"flips in the journal", 2, ".journal"},
	{"flips in indexes", 2, "index"},
	{"flips in segments", 6, ".log"},
	{"flips in shared files", 6, ".shared"},
	{"flips in extent maps", 2, ".extents"},
	{"flips in snapshots", 2, "/producers"},
	{"flips in other files", 2, "/"},
}

func kindOfFile(name string) int {
	for i, kind := range fileKinds {
		if strings.Contains(name, kind.part) {
			return i
		}
	}
	return len(fileKinds) - 1
}

// faultMinima returns the required mean count of each fault and of its consequences. Each is about
// a fifth of the typical value, because these events are rare.
func faultMinima() []minimum {
	all := []minimum{
		{pairsOnOne, 0.03, 0},
		{pairsOnTwo, 0.08, 0},
		{flippedLastWrites, 0.02, 0},
		{failedReads, 0.02, 0},
		{hungWrites, 0.02, 0},
		{emptyFirstDisks, 0.01, 0},
		{advisedWipes, 0.02, 0},
		{recoveries, 0.02, 0},
		{probesAcked, 5, 0},
		{outagesChecked, 100, 0},
	}
	for _, one := range faults {
		all = append(all, minimum{one.counted, 0.01 * float64(one.weight), 0})
	}
	for _, kind := range fileKinds {
		if kind.part != ".shared" && kind.part != ".extents" { // The first seeds have no such files.
			all = append(all, minimum{kind.counted, 0.005 * float64(kind.weight), 0})
		}
	}
	return all
}

// filesOf returns the content of all files below a directory.
func filesOf(disk *vfs.Crash, dir string) map[string][]byte {
	files := map[string][]byte{}
	names, _ := disk.List(dir) // An empty disk has none.
	for _, name := range names {
		name = path.Join(dir, name)
		if info, err := disk.Stat(name); err == nil && info.IsDir() {
			maps.Copy(files, filesOf(disk, name))
		} else if name != path.Join(dataDir, space.FileName) {
			files[name], _ = disk.ReadFile(name) // The index may just have removed it.
		}
	}
	return files
}

// usedBytes returns the positions in data that are not padding at the end of a block.
func usedBytes(data []byte) (positions []int) {
	for at := 0; at < len(data); at += vfs.DirectAlign {
		for i := range bytes.TrimRight(data[at:min(len(data), at+vfs.DirectAlign)], "\x00") {
			positions = append(positions, at+i)
		}
	}
	return positions
}

// flipBit flips a bit anywhere in a data directory, under a running broker or a stopped one.
func (o *scenario) flipBit(m *machine) func() {
	if o.isUnrecoverable(nil, m) {
		return nil
	}
	if o.oneIn(2) || !m.isLive() {
		o.interrupt(m)
	}
	files, byKind := filesOf(m.fs, dataDir), map[int][]string{}
	var choices []int
	for _, name := range slices.Sorted(maps.Keys(files)) {
		kind := kindOfFile(name)
		if len(bytes.TrimRight(files[name], "\x00")) == 0 || path.Base(name) == "LOCK" {
			continue
		}
		byKind[kind] = append(byKind[kind], name)
		if len(byKind[kind]) == 1 {
			choices = append(choices, slices.Repeat([]int{kind}, fileKinds[kind].weight)...)
		}
	}
	if len(choices) == 0 {
		return nil // The other fault has emptied the disk.
	}
	slices.Sort(choices)
	kind := oneOf(o.rng, choices...)
	name := oneOf(o.rng, byKind[kind]...)
	o.totals[fileKinds[kind].counted]++
	o.flip(m, name, oneOf(o.rng, usedBytes(files[name])...))
	if o.oneIn(2) {
		o.consume(m)
	}
	return nil
}

func (o *scenario) flip(m *machine, name string, position int) {
	bit := o.rng.IntN(8)
	o.logf("bit %d of byte %d flips in %s of broker %d", bit, position, name, m.id)
	m.flipped = append(m.flipped, name)
	if strings.HasPrefix(name, dataDir+"/index/") {
		m.flippedIndex = append(m.flippedIndex, name)
	}
	if err := m.fs.FlipBit(name, int64(position), bit); err != nil && otherPath(name) {
		o.fail("flip a bit: %w", err)
	}
}

// flipLastWrite has a bare majority acknowledge a record and lose power, and flips a bit in the write by which m
// made the record durable. The broker with the intact copy is the last to return.
func (o *scenario) flipLastWrite(m *machine) func() {
	l, others := o.messageFor(m)
	if l == nil || o.isUnrecoverable(nil, m) {
		return nil
	}
	absent, intact := others[0], others[1]
	o.interrupt(absent)
	returns := absent.keepDown()
	defer returns()
	o.post(l)
	for i := 0; i < 60 && l.acked == 0; i++ { // The other fault may keep it from being acknowledged.
		o.round()
	}
	if !m.isLive() {
		return nil
	}
	name, position, length := lastJournalWrite(m.fs)
	for _, one := range []*machine{m, intact} {
		if one.isLive() {
			one.cutPower(0, o.rng)
		}
	}
	o.end(m)
	o.end(intact)
	data, _ := m.fs.ReadFile(name) // The power cut may have taken it.
	written := data[min(int64(len(data)), position):min(int64(len(data)), position+length)]
	if used := usedBytes(written); len(used) > 0 {
		o.totals[flippedLastWrites]++
		o.destroy(func() {
			o.incident.torn[m] = append(o.incident.torn[m], withoutZeros(written)...)
			o.flip(m, name, int(position)+oneOf(o.rng, used...))
		})
	}
	return intact.keepDown()
}

// messageFor returns a message for a partition of the main topic that has a replica on m, and the
// machines of the other replicas in random order. It returns nil if there is no such partition.
func (o *scenario) messageFor(m *machine) (*message, []*machine) {
	image := o.incident.image
	partitions := image.TopicByID(o.main).Partitions
	for _, i := range o.rng.Perm(len(partitions)) {
		members := o.shuffled(image.ReplicaGroup(partitions[i].Group))
		if others := slices.DeleteFunc(members, func(one *machine) bool { return one == m }); len(others) == 2 {
			return &message{topic: o.main, index: int32(i)}, others
		}
	}
	return nil, nil
}

// shuffled returns the machines of a group in random order.
func (o *scenario) shuffled(g *metadata.ReplicaGroup) (machines []*machine) {
	for _, i := range o.rng.Perm(len(g.Members)) {
		machines = append(machines, o.machines[g.Members[i].Node-1])
	}
	return machines
}

// lastJournalWrite finds the newest write to the journal.
func lastJournalWrite(disk *vfs.Crash) (name string, position, length int64) {
	names, _ := disk.List(dataDir + "/journal") // An unregistered broker has no journal.
	var newest int64
	for _, one := range names {
		one = dataDir + "/journal/" + one
		if info, err := disk.Stat(one); err == nil && path.Ext(one) == ".journal" && info.ModTime().UnixNano() > newest {
			name, newest = one, info.ModTime().UnixNano()
		}
	}
	position, length = disk.LastWrite(name)
	return name, position, length
}

// emptyDisk replaces a disk. The first broker of a grown cluster, which has no address to join, is preferred.
func (o *scenario) emptyDisk(m *machine) func() {
	if first := o.machines[0]; !first.hasSeeds() && o.oneIn(2) {
		m = first
	}
	if !o.isUnrecoverable([]*machine{m}, nil) {
		o.replaceDisk(m)
	}
	return nil
}

// isUnrecoverable reports whether emptying some disks, or flipping a bit on one, would leave the
// cluster without any disk, or a Raft group with only corrupt replicas. Such faults are skipped,
// because no guarantee covers them.
func (o *scenario) isUnrecoverable(emptied []*machine, flipped *machine) bool {
	return slices.ContainsFunc(o.incident.image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
		left := slices.DeleteFunc(slices.Clone(o.machines), func(m *machine) bool {
			_, isMember := g.MemberOn(m.id)
			return !isMember && g.ID != metadata.MetadataGroup || o.incident.emptied[m] || slices.Contains(emptied, m)
		})
		return (len(left) > 0 || g.ID == metadata.MetadataGroup) &&
			!slices.ContainsFunc(left, func(m *machine) bool { return m != flipped && len(m.flipped) == 0 })
	})
}

func (m *machine) hasSeeds() bool { return len(m.flags.Join)+len(m.flags.Peers) > 0 }

// loseMajority destroys the disks of a majority of some group.
func (o *scenario) loseMajority(*machine) func() {
	members := o.shuffled(oneOf(o.rng, o.incident.image.ReplicaGroups()...))
	lost := members[:len(members)/2+1]
	if o.isUnrecoverable(lost, nil) {
		return nil
	}
	for _, m := range lost {
		o.replaceDisk(m)
		release := m.keepDown()
		defer release()
		if o.oneIn(3) {
			o.work(o.rng.IntN(10))
		}
	}
	return nil
}

// backUpOne copies the disk of a running broker, as a snapshot of its volume does.
func (o *scenario) backUpOne() {
	if m := oneOf(o.rng, o.machines...); m.isUp() {
		o.backUp(m)
	}
}

func (o *scenario) backUp(m *machine) {
	if m.isDown() {
		o.end(m)
	}
	o.logf("broker %d is backed up", m.id)
	m.backup = m.fs.CrashClone(oneOf(o.rng, 0, 1.0), o.rng)
}

func (o *scenario) restore(m *machine) {
	o.logf("broker %d is restored from its backup", m.id)
	o.end(m)
	m.mount(m.backup)
	m.backup, m.isRestored, m.refusal = nil, true, nil
	o.incident.replaced[m] = true
}

// restoreOne replaces one disk with an earlier backup.
func (o *scenario) restoreOne(m *machine) func() {
	if m.backup == nil {
		o.backUp(m)
		o.work(1 + o.rng.IntN(30))
	}
	o.destroy(func() { o.restore(m) })
	return nil
}

// restoreAll restores all disks from copies that were taken one after the other.
func (o *scenario) restoreAll(*machine) func() {
	epochs := maps.Clone(o.watched.epochs)
	for _, i := range o.rng.Perm(len(o.machines)) {
		m := o.machines[i]
		o.backUp(m)
		if m.isUp() {
			o.incident.imageOfBackup[m] = m.m.Image()
		}
		o.work(1 + o.rng.IntN(10))
	}
	o.destroy(func() {
		for _, m := range o.machines {
			o.restore(m)
		}
	})
	// No disk has the later epochs and producer IDs, so the clients must start over.
	o.watched.epochs = epochs
	o.forgetUnknownIDs()
	o.abandon(func(*message) bool { return true })
	o.markAllInDoubt()
	o.network, o.incident.isRestoringAll = nil, true
	return nil
}

// someWith returns m and at least one other machine.
func (o *scenario) someWith(m *machine) []*machine {
	some := []*machine{m}
	for _, i := range o.rng.Perm(len(o.machines)) {
		if other := o.machines[i]; other != m && (len(some) == 1 || o.oneIn(2)) {
			some = append(some, other)
		}
	}
	return some
}

// swapAddresses restarts some brokers at each other's addresses, and corrects the configuration of all.
func (o *scenario) swapAddresses(m *machine) func() {
	some := o.someWith(m)
	for _, one := range some {
		o.interrupt(one)
	}
	for i, one := range some[1:] {
		one.addr, some[i].addr = some[i].addr, one.addr
	}
	for _, one := range o.machines {
		o.logf("broker %d has the address %s", one.id, one.addr)
		one.flags.Peers = maps.Clone(one.flags.Peers)
		for id := range one.flags.Peers {
			one.flags.Peers[id] = o.machines[id-1].addr
		}
		if len(one.flags.Join) > 0 {
			one.flags.Join = o.otherAddrs(one)
		}
	}
	o.incident.hasMoved = true
	return nil
}

// staleAddresses temporarily resolves the host names of some brokers to each other's machines.
func (o *scenario) staleAddresses(m *machine) func() {
	some := o.someWith(m)
	o.staleNames = map[string]*machine{}
	for i, one := range some {
		o.staleNames[one.addr] = some[(i+1)%len(some)]
		o.logf("the name of broker %d leads to broker %d", one.id, o.staleNames[one.addr].id)
		if o.oneIn(2) {
			o.interrupt(one)
		}
	}
	return func() { o.staleNames = nil }
}
