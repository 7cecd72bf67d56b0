package server_test

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// accident is what happens to one file, directory, object or prefix.
type accident struct {
	way   string // "missing", "empty" or "older"
	path  string
	label string // the path without random IDs, such as "data:topics:mixed-0:N.log#2"
}

// accidents returns all that would change the data directory or the store.
func (s *site) accidents(disk, older *vfs.Crash) (all []accident) {
	partitions := s.partitionNames(disk)
	labels, counts := map[string]string{sweptDir: "data", storeDir: "store"}, map[string]int{}
	for _, name := range slices.Concat(s.walk(disk, sweptDir)[1:], s.walk(disk, storeDir)[1:]) {
		base, ok := partitions[datadir.WithoutIncarnation(path.Base(name))]
		if !ok {
			base = generatedName.ReplaceAllString(path.Base(name), "N")
		}
		label := labels[path.Dir(name)] + ":" + base
		counts[label]++
		if counts[label] > 1 {
			label += fmt.Sprint("#", counts[label])
		}
		labels[name] = label
		all = append(all, accident{"missing", name, label})
		now, before := s.contents(disk, name), s.contents(older, name)
		if len(now) > 1 || now[name] != "" {
			all = append(all, accident{"empty", name, label})
		}
		if len(before) > 0 && !maps.Equal(now, before) {
			all = append(all, accident{"older", name, label})
		}
	}
	return all
}

// partitionNames maps the directory of each partition to a name such as "mixed-0".
func (s *site) partitionNames(disk *vfs.Crash) map[string]string {
	image, err := metadata.Inspect(disk, path.Join(sweptDir, datadir.Metadata))
	s.check(err)
	names := map[string]string{}
	for _, t := range image.Topics() {
		for i := range t.Partitions {
			names[datadir.PartitionDir(t.ID, int32(i))] = fmt.Sprintf("%s-%d", t.Name, i)
		}
	}
	return names
}

// generatedName matches IDs, offsets and serial numbers.
var generatedName = regexp.MustCompile(`[\w-]{20,}|\d{6,}`)

func (a accident) isInStore() bool { return strings.HasPrefix(a.path, storeDir) }

// happen applies an accident to the site's disk.
func (s *site) happen(a accident, older *vfs.Crash) {
	wasDir := isDir(s.disk, a.path)
	s.check(s.disk.RemoveAll(a.path))
	switch {
	case a.way == "older":
		s.copyFrom(older, a.path)
	case a.way == "empty" && wasDir:
		s.check(s.disk.MkdirAll(a.path, 0o755))
	case a.way == "empty":
		s.writeFile(s.disk, a.path, nil)
	}
}

// undo puts the original in place of whatever has its name now. A prefix keeps the objects that were added.
func (s *site) undo(a accident, original *vfs.Crash) {
	if !a.isInStore() {
		s.check(s.disk.RemoveAll(a.path))
	}
	s.copyFrom(original, a.path)
}

func exists(disk vfs.FS, name string) bool {
	_, err := disk.Stat(name)
	return err == nil
}

func isDir(disk vfs.FS, name string) bool {
	info, err := disk.Stat(name)
	return err == nil && info.IsDir()
}

// walk returns root, if it exists, and all paths below it.
func (s *site) walk(disk vfs.FS, root string) (all []string) {
	if exists(disk, root) {
		all = append(all, root)
	}
	if isDir(disk, root) {
		names, err := disk.List(root)
		s.check(err)
		for _, name := range slices.Sorted(slices.Values(names)) {
			all = append(all, s.walk(disk, path.Join(root, name))...)
		}
	}
	return all
}

func (s *site) eachFile(disk vfs.FS, root string, do func(name string, data []byte)) {
	for _, name := range s.walk(disk, root) {
		if !isDir(disk, name) {
			data, err := disk.ReadFile(name)
			s.check(err)
			do(name, data)
		}
	}
}

// contents maps the paths of walk to their bytes. A directory has none.
func (s *site) contents(disk vfs.FS, root string) map[string]string {
	all := map[string]string{}
	for _, name := range s.walk(disk, root) {
		all[name] = ""
	}
	s.eachFile(disk, root, func(name string, data []byte) { all[name] = string(data) })
	return all
}

func (s *site) copyFrom(disk vfs.FS, root string) {
	for name, data := range s.contents(disk, root) {
		if isDir(disk, name) {
			s.check(s.disk.MkdirAll(name, 0o755))
		} else {
			s.writeFile(s.disk, name, []byte(data))
		}
	}
}

func (s *site) writeFile(disk vfs.FS, name string, data []byte) {
	s.check(disk.MkdirAll(path.Dir(name), 0o755))
	s.check(disk.WriteFileAtomic(name, data))
}
