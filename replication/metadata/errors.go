package metadata

import "errors"

// Commands and lookups fail with these errors. Callers wrap them with the details.
var (
	// ErrTopicExists means that a topic of this name exists already.
	ErrTopicExists = errors.New("topic exists already")
	// ErrUnknownTopic means that no topic has this name.
	ErrUnknownTopic = errors.New("unknown topic")
	// ErrUnknownTopicID means that no topic has this ID.
	ErrUnknownTopicID = errors.New("unknown topic id")
	// ErrInvalidTopic means that the name breaks Kafka's rules, or collides with another one.
	ErrInvalidTopic = errors.New("invalid topic name")
	// ErrInvalidPartitions means that the number of partitions is not usable.
	ErrInvalidPartitions = errors.New("invalid number of partitions")
	// ErrInvalidReplicationFactor means that there are not that many nodes.
	ErrInvalidReplicationFactor = errors.New("invalid replication factor")
	// ErrInvalidReplicaAssignment means that an explicit assignment cannot be followed.
	ErrInvalidReplicaAssignment = errors.New("invalid replica assignment")
	// ErrInvalidConfig means that a config name is unknown or its value is refused.
	ErrInvalidConfig = errors.New("invalid config")
	// ErrInvalidCredential means that a user name or a SCRAM credential is not acceptable.
	ErrInvalidCredential = errors.New("invalid credential")
	// ErrUnknownCredential means that the credential to delete does not exist.
	ErrUnknownCredential = errors.New("no such credential")
	// ErrUnknownMechanism means that a credential is for neither SCRAM-SHA-256 nor SCRAM-SHA-512.
	ErrUnknownMechanism = errors.New("unknown SCRAM mechanism")
	// ErrSecurityLimit means that a change exceeds a limit on users or ACLs.
	ErrSecurityLimit = errors.New("limit exceeded")
	// ErrCorruptCommand means that a stored command cannot be applied. It is corrupt, or a newer
	// version wrote it.
	ErrCorruptCommand = errors.New("corrupt or unsupported metadata command")
	// ErrCorruptSnapshot means that the snapshot file is corrupt. The store then refuses to open,
	// because without the snapshot it would reuse IDs and epochs.
	ErrCorruptSnapshot = errors.New("metadata snapshot is corrupt")
	// ErrVersionConflict means that another proposal was applied after this one was validated.
	ErrVersionConflict = errors.New("the metadata was changed concurrently")
	// ErrClosed means that the store was closed or has failed.
	ErrClosed = errors.New("metadata store is closed")
)

// ErrOutdated follows the path of metadata that does not describe the rest of its data directory.
var ErrOutdated = errors.New("is missing, incomplete or an older copy")
