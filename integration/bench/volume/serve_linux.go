package volume

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Operations and sizes of the FUSE protocol, version 7.31. See linux/fuse.h.
const (
	opForget      = 2
	opGetattr     = 3
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opStatfs      = 17
	opRelease     = 18
	opInit        = 26
	opInterrupt   = 36
	opBatchForget = 42

	inHeaderBytes  = 40
	outHeaderBytes = 16
	writeInBytes   = 40
	writeOutBytes  = 8
	openOutBytes   = 16
	statfsOutBytes = 80
)

const (
	connectionFD     = 3 // the first file after the standard ones
	transferBytesMax = 1 << 20
	inFlightMax      = 1024 // the kernel holds back further requests
)

var order = binary.NativeEndian

// delayed is the reply to a read or write.
type delayed struct {
	at      time.Duration
	request uint64
	body    []byte
}

// server serves the image on one thread. FUSE libraries use a goroutine for each request, and Go's
// timers are too coarse to delay those by one millisecond.
type server struct {
	image   []byte
	began   time.Time
	limiter limiter
	queue   []delayed // in the order of completion; bounded by inFlightMax
}

// Serve runs the helper process until the volume is unmounted. Its arguments are the mount point
// and the size.
func Serve(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("want a directory and a size, got %q", args)
	}
	size, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	image, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return fmt.Errorf("allocate %d bytes: %w", size, err)
	}
	_ = unix.Madvise(image, unix.MADV_HUGEPAGE) // Small pages are only slower.
	for i := 0; i < size; i += os.Getpagesize() {
		image[i] = 0 // A later page fault would add to a request's latency.
	}
	unix.CloseOnExec(connectionFD)
	// The goroutine ends when the parent closes the pipe or exits.
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		// At most one of the two is mounted, depending on how far the parent got.
		_ = exec.Command("umount", "--lazy", filepath.Join(args[0], "image"), args[0]).Run()
	}()
	runtime.LockOSThread() // The timer slack belongs to the thread.
	err = errors.Join(unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0),
		unix.SetNonblock(connectionFD, true))
	s := &server{image: image, began: time.Now()}
	for buffer := make([]byte, 2*transferBytesMax); err == nil; {
		err = s.step(buffer)
	}
	if errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ECONNABORTED) { // The image is unmounted.
		return nil
	}
	return err
}

// step sends one reply that is due, or else waits for one request and handles it.
func (s *server) step(buffer []byte) error {
	patience := time.Second
	if len(s.queue) > 0 {
		next := s.queue[0]
		if patience = next.at - time.Since(s.began); patience <= 0 {
			s.queue = s.queue[1:]
			return reply(next.request, 0, next.body)
		}
	}
	// A raw call keeps the Go scheduler from waking other threads for each wait. After an error, the
	// next step waits again.
	poll := unix.PollFd{Fd: connectionFD, Events: unix.POLLIN}
	timeout := unix.NsecToTimespec(patience.Nanoseconds())
	_, _, _ = unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&poll)), 1,
		uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	if poll.Revents == 0 {
		return nil
	}
	n, err := unix.Read(connectionFD, buffer)
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
		return nil
	} else if err != nil {
		return fmt.Errorf("read a request: %w", err)
	}
	return s.handle(order.Uint32(buffer[4:]), order.Uint64(buffer[8:]), buffer[inHeaderBytes:n])
}

func (s *server) handle(operation uint32, request uint64, in []byte) error {
	switch operation {
	case opRead, opWrite:
		offset, size := order.Uint64(in[8:]), order.Uint32(in[16:])
		body := s.image[min(offset, uint64(len(s.image))):]
		body = body[:min(int(size), len(body))]
		at := s.limiter.admit(time.Since(s.began), len(body))
		if operation == opWrite {
			written := copy(body, in[writeInBytes:])
			body = make([]byte, writeOutBytes)
			order.PutUint32(body, uint32(written))
		}
		s.queue = append(s.queue, delayed{at, request, body})
		return nil
	case opInit:
		return reply(request, 0, initReply())
	case opGetattr:
		return reply(request, 0, attributes(len(s.image)))
	case opOpen:
		return reply(request, 0, make([]byte, openOutBytes))
	case opStatfs:
		return reply(request, 0, make([]byte, statfsOutBytes))
	case opRelease:
		return reply(request, 0, nil)
	case opForget, opBatchForget, opInterrupt: // These have no reply.
		return nil
	default:
		return reply(request, unix.ENOSYS, nil)
	}
}

// initReply encodes a fuse_init_out that allows large and concurrent direct transfers.
func initReply() []byte {
	const asyncRead, bigWrites, asyncDirect, maxPages = 1 << 0, 1 << 5, 1 << 15, 1 << 22
	out := make([]byte, 64)
	order.PutUint32(out[0:], 7)  // major
	order.PutUint32(out[4:], 31) // minor
	order.PutUint32(out[12:], asyncRead|bigWrites|asyncDirect|maxPages)
	order.PutUint16(out[16:], inFlightMax)                               // max_background
	order.PutUint16(out[18:], inFlightMax)                               // congestion_threshold
	order.PutUint32(out[20:], transferBytesMax)                          // max_write
	order.PutUint16(out[28:], uint16(transferBytesMax/os.Getpagesize())) // max_pages
	return out
}

// attributes encodes the fuse_attr_out of the image.
func attributes(size int) []byte {
	out := make([]byte, 104)
	order.PutUint64(out[0:], 24*60*60)            // attr_valid, in seconds
	order.PutUint64(out[16:], 1)                  // ino
	order.PutUint64(out[24:], uint64(size))       // size
	order.PutUint32(out[76:], unix.S_IFREG|0o600) // mode
	order.PutUint32(out[80:], 1)                  // nlink
	return out
}

func reply(request uint64, failure unix.Errno, body []byte) error {
	var header [outHeaderBytes]byte
	order.PutUint32(header[0:], uint32(len(header)+len(body)))
	order.PutUint32(header[4:], -uint32(failure))
	order.PutUint64(header[8:], request)
	_, err := unix.Writev(connectionFD, [][]byte{header[:], body})
	if err != nil && !errors.Is(err, unix.ENOENT) { // ENOENT means that the request was aborted.
		return fmt.Errorf("reply: %w", err)
	}
	return nil
}
