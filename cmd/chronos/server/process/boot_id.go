package process

import (
	"os"
	"strings"
)

// bootIDFile holds the Linux boot ID. The kernel's elapsed time counts from the boot that it
// identifies.
const bootIDFile = "/proc/sys/kernel/random/boot_id"

// BootID returns the machine's boot ID, or "" if there is none. Without a boot ID, the server
// cannot determine exactly whether the clock was changed while it was down.
func BootID() string {
	id, _ := os.ReadFile(bootIDFile) // Only Linux has it.
	return strings.TrimSpace(string(id))
}
