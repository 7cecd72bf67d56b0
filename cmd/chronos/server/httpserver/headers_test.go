package httpserver

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

func TestEachHeaderHasItsOwnLimit(t *testing.T) {
	o := secureOptions(apitest.NewSecurity(t, authz.Enforce))
	o.API = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n)
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer Start(l, *o).Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	expect := func(header, body int, want string) {
		t.Helper()
		_, sendErr := fmt.Fprintf(conn, "POST /v1/a HTTP/1.1\r\nHost: a\r\nA: %s\r\nContent-Length: %d\r\n\r\n%s",
			strings.Repeat("a", header), body, make([]byte, body))
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if sendErr != nil || err != nil {
			t.Fatal(sendErr, err)
		}
		if got, _ := io.ReadAll(response.Body); !strings.Contains(string(got), want) {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	for range largeHeadersMax + 1 {
		expect(auth.TokenBytesMax, 7, "7")
	}
	expect(1, 1_000_000, "1000000")
	expect(4<<20, 0, "the limit for a token is 64 KiB")
}

func TestOnlyLargeHeadersWaitForASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots, read := make(chan struct{}, 1), make(chan net.Conn, 3)
		for _, received := range []int{headerBytesUsual, headerBytesUsual, 0} {
			pipe, other := net.Pipe()
			other.Close()
			go func() {
				c := &headerConn{Conn: pipe, slots: slots, received: received}
				_, _ = c.Read(make([]byte, 1))
				read <- c
			}()
			synctest.Wait()
		}
		if len(read) != 2 {
			t.Errorf("%d connections have read", len(read))
		}
		new(Options).endHeader(<-read, http.StateClosed) // The test fails if a goroutine stays blocked.
	})
}
