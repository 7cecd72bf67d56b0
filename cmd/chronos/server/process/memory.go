package process

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
)

// memoryFigures are what the Go runtime says of the process's memory, in bytes.
type memoryFigures struct {
	live      int64 // on the heap at the end of the last collection
	rest      int64 // stacks and the runtime's own, which count towards its limit, too
	heap      int64 // taken from the machine for the heap: live, garbage, and what is free in it
	allocated int64 // since the process began
}

// needed is what no collection gives back.
func (m memoryFigures) needed() int64 { return m.live + m.rest }

func readMemory() memoryFigures {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/gc/heap/allocs:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	heap := value(3) + value(4) + value(5)
	return memoryFigures{
		live: value(0), rest: value(1) - value(2) - heap, heap: heap, allocated: value(6),
	}
}

// goMemoryLimit is what the operator has set by GOMEMLIMIT; 0 is no limit.
func goMemoryLimit() int64 {
	if os.Getenv("GOMEMLIMIT") == "" {
		return 0
	}
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return limit
	}
	return 0
}

// containerMemory is how much memory the kernel lets the process have before it ends it: the least
// of its control group and those above it. 0 is no limit.
func containerMemory() int64 { return cgroupMemory(os.DirFS("/")) }

// noCgroupLimit is above every real limit: version 1 says "none" with a number near 2^63.
const noCgroupLimit = 1 << 60

// cgroupMemory reads control groups of version 2 and of version 1. In a container the path of the
// group may be that of the host, which does not exist there: then the limit stands at the top.
func cgroupMemory(root fs.FS) int64 {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return 0 // no Linux
	}
	least := int64(noCgroupLimit)
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // id, controllers, path
		if len(fields) < 3 {
			continue
		}
		top, file := "", ""
		switch fields[1] {
		case "":
			top, file = "sys/fs/cgroup", "memory.max"
		case "memory":
			top, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		default:
			continue
		}
		for group := path.Clean("/" + fields[2]); ; group = path.Dir(group) {
			text, err := fs.ReadFile(root, path.Join(top, group, file))
			limit, notNumber := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
			if err == nil && notNumber == nil { // "max" is no limit
				least = min(least, limit)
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
