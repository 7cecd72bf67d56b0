package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// timerArgument, as the first argument, makes this program run the timer server.
const timerArgument = "timer"

// Sizes of the timer server, in bytes. Its file is written in advance like the commit journal,
// because overwritten blocks are the fastest to sync.
const (
	timerFileBytes    = 16 << 20
	timerRequestBytes = 24 // first due time, tick count and bytes per tick
	timerTickMin      = 8
	timerTickMax      = 1 << 20
)

// timerServer does the minimum work needed to deliver due records durably. At every millisecond
// tick, it writes the tick's bytes to a file, syncs the file, and sends the bytes.
type timerServer struct {
	file *os.File
	at   int64
}

// timerMain runs the timer server until SIGTERM. Its arguments are the client address, the HTTP
// address and a directory.
func timerMain(args []string) error {
	if len(args) != 3 {
		return fmt.Errorf("want two addresses and a directory, got %q", args)
	}
	file, err := os.Create(filepath.Join(args[2], "timer"))
	if err != nil {
		return fmt.Errorf("create the file: %w", err)
	}
	s := &timerServer{file: file}
	for range timerFileBytes / timerTickMax {
		if _, err := file.Write(make([]byte, timerTickMax)); err != nil {
			return fmt.Errorf("fill the file: %w", err)
		}
	}
	if err := file.Sync(); err != nil {
		return fmt.Errorf("sync the file: %w", err)
	}
	l, err := listenUntilStopped(args[0], args[1])
	if err != nil {
		return err
	}
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("accept: %w", err)
		}
		if err := s.serve(c); err != nil {
			return err
		}
	}
}

// serve handles one request.
func (s *timerServer) serve(c net.Conn) error {
	defer func() { _ = c.Close() }()
	var request [timerRequestBytes]byte
	if _, err := io.ReadFull(c, request[:]); err != nil {
		return fmt.Errorf("read a request: %w", err)
	}
	first := int64(binary.BigEndian.Uint64(request[:]))
	ticks := int64(binary.BigEndian.Uint64(request[8:]))
	size := int(binary.BigEndian.Uint64(request[16:]))
	if size < timerTickMin || size > timerTickMax {
		return fmt.Errorf("invalid tick size %d", size)
	}
	for next := first; next < first+ticks; {
		if err := sleepUntil(time.UnixMilli(next)); err != nil {
			return err
		}
		// All ticks that are already due share one sync.
		due := min(time.Now().UnixMilli(), first+ticks-1)
		var out []byte
		for ; next <= due; next++ {
			out = binary.BigEndian.AppendUint64(out, uint64(next))
			out = append(out, make([]byte, size-timerTickMin)...)
		}
		if err := s.write(out); err != nil {
			return err
		}
		if _, err := c.Write(out); err != nil {
			return fmt.Errorf("send: %w", err)
		}
	}
	return nil
}

// write writes and syncs the next bytes of the file, and wraps around at its end.
func (s *timerServer) write(out []byte) error {
	if s.at+int64(len(out)) > timerFileBytes {
		s.at = 0
	}
	if _, err := s.file.WriteAt(out, s.at); err != nil {
		return fmt.Errorf("append: %w", err)
	}
	s.at += int64(len(out))
	return dataSync(s.file)
}

// timerRecordBytes is the approximate size of a delivered record in a log.
const timerRecordBytes = 200

// timerLateness requests as many bytes per tick as the load would deliver, and measures how late
// the ticks arrive.
func timerLateness(t *target, l dueLoad) (latencyStats, error) {
	c, err := net.Dial("tcp", t.addr)
	if err != nil {
		return latencyStats{}, fmt.Errorf("dial the timer: %w", err)
	}
	defer func() { _ = c.Close() }()
	ticks := l.length.Milliseconds()
	size := max(timerTickMin, min(l.rate*timerRecordBytes/1000, timerTickMax))
	first := time.Now().Add(100 * time.Millisecond).UnixMilli()
	request := binary.BigEndian.AppendUint64(nil, uint64(first))
	request = binary.BigEndian.AppendUint64(request, uint64(ticks))
	request = binary.BigEndian.AppendUint64(request, uint64(size))
	if _, err := c.Write(request); err != nil {
		return latencyStats{}, fmt.Errorf("send the timer request: %w", err)
	}
	tick := make([]byte, size)
	all := make([]time.Duration, 0, ticks)
	for range ticks {
		if _, err := io.ReadFull(c, tick); err != nil {
			return latencyStats{}, fmt.Errorf("read from the timer: %w", err)
		}
		all = append(all, time.Since(time.UnixMilli(int64(binary.BigEndian.Uint64(tick)))))
	}
	slices.Sort(all)
	return summarize(all), nil
}

// sleepUntil sleeps with the best precision that the system offers.
func sleepUntil(t time.Time) error {
	for d := time.Until(t); d > 0; d = time.Until(t) {
		if err := load.Sleep(d); err != nil {
			return err
		}
	}
	return nil
}
