package backup

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"syscall"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/replication/backup"
)

// thisProcess describes this process in the locks of a store, and recognizes the locks of processes
// that were killed on this machine.
func thisProcess() backup.LockOptions {
	// Machines and containers can share a host name without seeing each other's processes. So the host
	// also identifies the running kernel and the PID namespace, where the system has them.
	name, _ := os.Hostname()
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	host := fmt.Sprintf("%s/%08x", name, crc32.ChecksumIEEE([]byte(process.BootID()+namespace)))
	return backup.LockOptions{
		Owner: backup.Owner{Host: host, PID: os.Getpid()},
		IsDead: func(o backup.Owner) bool {
			return o.Host == host && o.PID > 0 && errors.Is(syscall.Kill(o.PID, 0), syscall.ESRCH)
		},
	}
}
