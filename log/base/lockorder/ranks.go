package lockorder

// These are the ranks in order. A goroutine that holds a lock may acquire only locks of later
// ranks.
//
// Some semaphores are held like locks, but are not checked. They are acquired in this order, while
// no mutex other than HTTPServing or a Shard is held:
//
//  1. a scan slot of the HTTP API, and then a request slot (both before HTTPServing), or a buffer
//     for the batches of a backup;
//  2. Siblings.Hold, which serializes pausing, resuming and growing a topic (a holder of
//     ManagerAdmin may only use TryHold);
//  3. a slot for an operator's command to a partition;
//  4. the locks on a batch's schedule IDs and message IDs, all at once.
//
// Buffer memory (log.Buffers.Reserve) is reserved after these semaphores. It must be reserved
// before Commit and all later ranks, because their holders are the goroutines that free it.
type (
	// HTTPServing is httpapi.API.serving. It is read-locked for a whole request, which may call any
	// layer.
	HTTPServing one
	// HealthCheck serializes the checks of health.Watcher, which read the statistics of all layers.
	HealthCheck one
	// FetchSession is fetchSession.mu in kafkaproto/api. It is held while a session is added to the
	// cache.
	FetchSession one
	// ShareFetch is held in groups/dispatch while a partition is read for one member of a share group.
	ShareFetch one
	// ShareGroup is group.mu in groups/dispatch. It is held while partitions are looked up and
	// watched.
	ShareGroup one
	// Shard is coordinator.Shard.mu, for groups or transactions. It is held while records are
	// appended, but not until they are durable. Responses are sent after it is released.
	Shard one

	// PartitionPropagating is partition.Partition.propagating. Its holder may wait for disk space that
	// only a topic deletion frees. A holder of ManagerAdmin or MemberRole therefore uses only TryLock
	// on it.
	PartitionPropagating one
	// ManagerAdmin is replication.Manager.admin. It is held while a topic change opens and closes
	// partitions.
	ManagerAdmin one
	// ProducerIDs is replication.Manager.ids. It is held while a metadata command allocates a block of
	// producer IDs.
	ProducerIDs one
	// MemberOwner is cluster.runner.owner. It is held while a Raft group advances, which commits
	// metadata and calls the partitions.
	MemberOwner one
	// MetadataStore is metadata.Store.mu. It is held until a command is durable in the metadata log.
	MetadataStore one

	// MemberRole is held in package cluster while all partitions of a Raft group gain or lose their
	// leadership.
	MemberRole one
	// PartitionCompacting is partition.Partition.compacting. It is held for minutes, while the
	// partition's other work continues.
	PartitionCompacting one
	// PartitionWork is partition.Partition.work. It is held during a checkpoint, retention or closing,
	// which call the schedule and both logs.
	PartitionWork one
	// PartitionFollowing is partition.Partition.following. It is held while a follower applies
	// committed batches to its producer state.
	PartitionFollowing one
	// ScheduleCleaning is timer.Schedule.cleaning. It is held while the staging log is rewritten.
	ScheduleCleaning one
	// LogCompacting is log.Log.compacting. The callbacks of a rewrite run under it, and may call the
	// schedule.
	LogCompacting one
	// ScheduleSettling is timer.Schedule.settling. Its holder reads the schedule's state between two
	// steps.
	ScheduleSettling one
	// ScheduleStep is timer.Schedule.step. A step reads the staging log, updates the index and appends
	// to the partition.
	ScheduleStep one
	// Runs is partition.Runs.mu. It is held while facts are read, and their change is appended.
	Runs one

	// DedupSaving is dedup.Tracker.saving. It is held during each change of the message IDs on disk.
	DedupSaving one

	// LogSwapping is log.Log.swapping. It is held until replaced or deleted files are removed, so
	// commits must not need it. A read may wait for it, so a log must not be read under a lock of a
	// later rank.
	LogSwapping one
	// Commit is log.Committer.commit. It serializes group commits.
	Commit one
	// SharedTaking is log.Sharing.taking. It is held while one write to a shared file collects the
	// bytes of many logs and allocates their space.
	SharedTaking one
	// SharedWriting is shared.Store.writing. It is held while a shared file is created.
	SharedWriting one
	// LogCommitting is log.CommitParticipant.busy and log.Log.committing. A group commit acquires both
	// for each dirty log, in queue order, and holds them until it has notified that log's owner.
	LogCommitting severalUnder[Commit]
	// CommitWriteBack serializes the write-back of buffered bytes to segments. A group commit takes it
	// if the journal is full.
	CommitWriteBack one
	// LogFlushing is log.Log.flushing. It is held during syncs. A write-back holds it for many logs,
	// because it writes all of them before it syncs any.
	LogFlushing severalUnder[CommitWriteBack]
	// CommitNotify is log.Committer.notify. It is held while the callbacks for a commit or a failure
	// run.
	CommitNotify one

	// Cuts is held in package cutter while all partitions are frozen for a backup, or are resumed.
	Cuts one
	// Partition is partition.Partition.mu. It is held across an append. A group commit notifies the
	// partition while it holds the locks above, so a log must not be flushed or truncated under this
	// lock.
	Partition one
	// SegmentRepair is segment.repair in package log. It precedes Log, because rebuilding the active
	// segment's index blocks appends.
	SegmentRepair one
	// Log is log.Log.mu. It is held for one append. The only syncs under it are for a new leader
	// epoch, a rebuilt index and a truncation.
	Log one
	// JournalCommit is journal.Journal.commit. It is held while a record is written and synced.
	JournalCommit one

	// Manager is replication.Manager.mu. It is held briefly, but a partition's statistics are read
	// under it.
	Manager one
	// Dedup is dedup.Tracker.mu. It follows Partition, under which a batch's message IDs are checked.
	Dedup one
	// DedupFilter is dedup.Tracker.filter. It is held while recovered message IDs are written to the
	// index.
	DedupFilter one
	// IndexLease is lease.mu in timer/index. It is read-locked for each of Pebble's file operations.
	IndexLease one
	// HTTPConnections is connections.mu in httpserver. An evicted connection is closed under it, which
	// returns its file descriptor to the listener's reserve.
	HTTPConnections one

	// Files is the rank of every lock that is held only across file operations and leaf locks.
	// Examples are the locks of a segment's files, the recovery-point file, the journal's files and
	// the clock file.
	Files one
	// InventoryFile is inventory.Inventory.file. The owners of other files save their rows.
	InventoryFile one
	// DiskReserve is space.Reserve.mu. Any write that finds the disk full takes it.
	DiskReserve one
	// PooledFile is pooledFile.state in log/vfs. Any file operation may take it to reopen the file. A
	// rename takes it for all open files of one name, in list order. Other code uses TryLock for a
	// second file.
	PooledFile several
	// Leaf is the rank of every lock under which no other lock is acquired, except TaskGroup. That
	// excludes file operations.
	Leaf one
	// TaskGroup is task.Group.starting. It is last, so that a goroutine can be started under any lock.
	TaskGroup one
)

// Rank is the constraint for the rank types above.
type Rank interface{ ~struct{ ranked struct{} } }

// one is a rank of which a goroutine holds one lock at a time.
type one struct{ ranked struct{} } //nolint:unused // The field is what makes a type a Rank.

// several is a rank of which a goroutine may hold more than one lock. The rank's comment explains
// why that cannot deadlock.
type several one

// severalUnder is a rank of which a goroutine may hold several locks only while it holds a Guard
// lock. The guard excludes any other goroutine that could acquire them in a different order.
type severalUnder[Guard Rank] one
