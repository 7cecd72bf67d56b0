package process

import (
	"io/fs"
	"math"
	"os"
	"path"
	"regexp"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// memoryStats holds the Go runtime's memory statistics, in bytes.
type memoryStats struct {
	live      int64 // live heap after the last collection
	stacks    int64 // the part of the stacks that a collection scans
	nonHeap   int64 // stacks and runtime metadata, which also count toward the limit
	heap      int64 // heap obtained from the OS: live objects, garbage and free space
	allocated int64 // cumulative allocations since the process started
	mapped    int64 // buffers and cache of the logs, which the Go runtime does not count
}

// needed returns the memory that garbage collection cannot free.
func (m memoryStats) needed() int64 { return m.live + m.nonHeap }

func readMemory() memoryStats {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/gc/scan/stack:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	heap := value(3) + value(4) + value(5)
	return memoryStats{
		live: value(0), nonHeap: value(1) - value(2) - heap, heap: heap, allocated: value(6),
		stacks: value(7), mapped: vfs.MappedBytes(),
	}
}

// MemoryLimits holds the limits on the process's memory in bytes. 0 means none or unknown.
type MemoryLimits struct {
	Container, Machine int64
	Go                 int64 // GOMEMLIMIT
}

// ReadMemoryLimits returns the limits of this process.
func ReadMemoryLimits() MemoryLimits {
	return MemoryLimits{
		Container: containerMemory(), Machine: machineMemory(os.DirFS("/")), Go: goMemoryLimit(),
	}
}

// physical returns the memory of the container or else the machine.
func (l MemoryLimits) physical() int64 { return lowestLimit(l.Container, l.Machine) }

// goMemoryLimit returns the value of GOMEMLIMIT in bytes, or 0 if there is no limit.
func goMemoryLimit() int64 {
	if os.Getenv("GOMEMLIMIT") == "" {
		return 0
	}
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return limit
	}
	return 0
}

// containerMemory returns the lowest memory limit of the process's cgroup and its ancestors, or 0
// if there is none. The kernel throttles or kills the process above this limit.
func containerMemory() int64 { return cgroupMemory(os.DirFS("/")) }

// machineMemory returns the machine's memory, or 0 if it is unknown.
func machineMemory(root fs.FS) int64 {
	text, _ := fs.ReadFile(root, "proc/meminfo") // Only Linux has it.
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == "MemTotal:" {
			kib, _ := strconv.ParseInt(fields[1], 10, 64)
			return kib << 10
		}
	}
	return 0
}

// noCgroupLimit is above every real limit. Cgroup v1 represents "unlimited" as a number near 2^63.
const noCgroupLimit = 1 << 60

// cgroupLimit matches a limit other than "max". In cgroup v1, memory.stat has the limit of the
// ancestors that a container cannot see.
var cgroupLimit = regexp.MustCompile(`(?m)^(?:hierarchical_memory_limit )?(\d+)$`)

// cgroupMemory reads the memory limit of cgroup v1 or v2. Inside a container, the cgroup path may
// be the host's and not exist. The limit is then found at the root of the hierarchy.
func cgroupMemory(root fs.FS) int64 {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // Only Linux has it.
	least := int64(noCgroupLimit)
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // id, controllers, path
		if len(fields) < 3 {
			continue
		}
		top, files := "sys/fs/cgroup", []string{"memory.max", "memory.high"}
		if slices.Contains(strings.Split(fields[1], ","), "memory") {
			top, files = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes", "memory.stat"}
		} else if fields[1] != "" {
			continue
		}
		for group := path.Clean("/" + fields[2]); ; group = path.Dir(group) {
			for _, file := range files {
				text, _ := fs.ReadFile(root, path.Join(top, group, file))
				if match := cgroupLimit.FindSubmatch(text); match != nil {
					limit, _ := strconv.ParseInt(string(match[1]), 10, 64) // An overflow gives the maximum.
					least = min(least, limit)
				}
			}
			if group == "/" {
				break
			}
		}
	}
	if least >= noCgroupLimit {
		return 0
	}
	return least
}
