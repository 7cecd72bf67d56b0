package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

// certificates creates a CA and a certificate for each broker, as the files ca, certN and keyN.
func (w *world) certificates() (dir string) {
	const year = 365 * 24 * time.Hour
	dir = w.TempDir()
	write := func(name string, text []byte) { w.Must(os.WriteFile(filepath.Join(dir, name), text, 0o600)) }
	authority, err := certs.NewAuthority("authority", time.Now(), year)
	w.Must(err)
	write("ca", authority.Cert)
	for _, node := range nodes {
		pair, err := authority.Issue(certs.Request{
			Usage: certs.Peer, Name: fmt.Sprint("broker ", node), Hosts: []string{w.network.Host(node)},
			Now: time.Now(), ValidFor: year,
		})
		w.Must(err)
		write(fmt.Sprint("cert", node), pair.Cert)
		write(fmt.Sprint("key", node), pair.Key)
	}
	return dir
}
