package process

import (
	"os"
	"strings"
)

// bootIDFile is where Linux names the start of the machine, from which on its clock counts the
// elapsed time.
const bootIDFile = "/proc/sys/kernel/random/boot_id"

// BootID returns the name of this start of the machine, or nothing where there is none. Then a
// start cannot tell exactly whether the clock was set while the server was down.
func BootID() string {
	id, err := os.ReadFile(bootIDFile)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(id))
}
