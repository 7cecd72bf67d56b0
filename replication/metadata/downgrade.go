package metadata

import (
	"errors"
	"fmt"
)

// CheckUntiered returns an error for each topic whose tiering configs version 0.3.0 would refuse.
func (m *Image) CheckUntiered() error {
	var all []error
	for _, t := range m.Topics() {
		if t.Config.Remote.IsEnabled {
			all = append(all, fmt.Errorf("topic %s is tiered; to turn that off and delete its remote "+
				"records, start the server and run: chronos topic alter %[1]s --config %s=false --config %s=true",
				t.Name, ConfigRemoteStorageEnable, ConfigRemoteDelete))
		}
		if _, ok := t.Configs[ConfigRemoteTakeover]; ok {
			all = append(all, fmt.Errorf("topic %s has a config of tiered storage; start the server and "+
				"run: chronos topic alter %[1]s --default %s", t.Name, ConfigRemoteTakeover))
		}
	}
	return errors.Join(all...)
}

// Condense replaces the commands of a stopped single node by a snapshot. An older version skips the
// commands that it rejects, so it would lose a topic that was created with tiering, and would give
// the partitions of later topics other numbers.
func Condense(o StoreOptions) (err error) {
	s, err := OpenStore(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.snapshotLocked()
}
