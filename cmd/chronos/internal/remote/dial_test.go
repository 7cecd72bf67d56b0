package remote

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestAReadEndsAtSilenceOrCancellationButNotWhileDataArrives(t *testing.T) {
	for cancelAfter, want := range map[time.Duration]int{time.Hour: 20, 31 * time.Second: 10} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			c, conn := clock.Real(), &patientConn{Conn: near}
			for i := range time.Duration(20) {
				defer c.AfterFunc((i+1)*3*time.Second, func() { _, _ = far.Write([]byte{1}) }).Stop()
			}
			defer c.AfterFunc(cancelAfter, func() { _ = conn.SetReadDeadline(c.Now()) }).Stop()
			began := c.Now()
			_ = conn.SetReadDeadline(began.Add(10 * time.Second))
			got, err := io.ReadAll(conn)
			took := c.Now().Sub(began)
			if len(got) != want || !errors.Is(err, os.ErrDeadlineExceeded) || took > min(cancelAfter, 80*time.Second) {
				t.Errorf("read %d bytes in %s (%v), want %d", len(got), took, err, want)
			}
		})
	}
}
