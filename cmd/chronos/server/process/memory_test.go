package process

import (
	"testing"
	"testing/fstest"
)

func TestCgroupMemory(t *testing.T) {
	const host, inContainer = "0::/kubepods/pod1/c2\n", "0::/\n"
	const old = "5:cpu:/a\n4:memory:/docker/c2\n0::/\n"
	for name, c := range map[string]struct {
		groups string
		files  map[string]string
		want   int64
	}{
		"no Linux": {},
		"none": {host, map[string]string{
			"sys/fs/cgroup/kubepods/pod1/c2/memory.max": "max\n", "sys/fs/cgroup/kubepods/memory.max": "max\n",
		}, 0},
		"its own": {host, map[string]string{"sys/fs/cgroup/kubepods/pod1/c2/memory.max": "268435456\n"}, 256 << 20},
		"of the pod": {host, map[string]string{
			"sys/fs/cgroup/kubepods/pod1/c2/memory.max": "268435456\n",
			"sys/fs/cgroup/kubepods/pod1/memory.max":    "134217728\n",
		}, 128 << 20},
		"in a container": {inContainer, map[string]string{"sys/fs/cgroup/memory.max": "1000000\n"}, 1_000_000},
		"version 1": {old, map[string]string{
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "2000000\n", // the host's path is not there
		}, 2_000_000},
		"throttled below its maximum": {inContainer, map[string]string{
			"sys/fs/cgroup/memory.max": "2000000\n", "sys/fs/cgroup/memory.high": "1000000\n",
		}, 1_000_000},
		"throttled by its slice": {host, map[string]string{
			"sys/fs/cgroup/kubepods/pod1/c2/memory.high": "max\n", "sys/fs/cgroup/kubepods/memory.high": "1000000\n",
		}, 1_000_000},
		"version 1 with a hidden parent": {"4:cpu,memory:/pod1/c2\n", map[string]string{
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
			"sys/fs/cgroup/memory/memory.stat":           "rss 7\nhierarchical_memory_limit 3000000\ntotal_rss 7\n",
		}, 3_000_000},
		"version 1 without": {old, map[string]string{
			"sys/fs/cgroup/memory/docker/c2/memory.limit_in_bytes": "9223372036854771712\n",
		}, 0},
	} {
		root := fstest.MapFS{}
		if c.groups != "" {
			root["proc/self/cgroup"] = &fstest.MapFile{Data: []byte(c.groups)}
		}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := cgroupMemory(root); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
