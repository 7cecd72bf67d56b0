package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Limits of the drop server, and byte positions in a record batch.
const (
	dropFrameMax   = 128 << 20
	dropReadBuffer = 64 << 10
	batchHeader    = 61
	batchCRCAt     = 17
	batchCRCFrom   = 21
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// dropVersions maps each API key that the drop server supports to its highest version. These
// versions identify topics by name, so the server needs no topic IDs. Fetch v11 is the last version
// whose response ends with the records.
var dropVersions = map[int16]int16{0: 12, 1: 11, 2: 5, 3: 9, 18: 3, 22: 4}

// partitionsMark precedes the partition count in a topic name, because the drop server stores no
// metadata.
const partitionsMark = "-p"

// dropServer is a no-op Kafka server. It verifies produced batches and discards them, and it sends
// consumers the same canned batch repeatedly.
type dropServer struct {
	host   string
	port   int32
	canned canned
}

// dropMain runs the drop server until SIGTERM. Its arguments are the Kafka and HTTP addresses.
func dropMain(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("want a Kafka and an HTTP address, got %q", args)
	}
	host, port, err := net.SplitHostPort(args[0])
	if err != nil {
		return fmt.Errorf("address: %w", err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return fmt.Errorf("port: %w", err)
	}
	l, err := listenUntilStopped(args[0], args[1])
	if err != nil {
		return err
	}
	return (&dropServer{host: host, port: int32(n)}).accept(l)
}

// listenUntilStopped listens on addr and serves /health on web. SIGTERM or SIGINT closes the
// listener.
func listenUntilStopped(addr, web string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen: %w", err)
	}
	serveHealth(web)
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, os.Interrupt)
	// The signal, or the end of the process, ends this goroutine.
	go func() {
		<-stop
		_ = l.Close()
	}()
	return l, nil
}

// serveHealth serves /health until the process exits.
func serveHealth(addr string) {
	mux := http.NewServeMux()
	mux.HandleFunc("/health", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "OK\n") // The harness retries.
	})
	// The exit of the process ends this goroutine, and those of the connections.
	go func() { _ = http.ListenAndServe(addr, mux) }()
}

// accept serves connections until the listener is closed.
func (d *dropServer) accept(l net.Listener) error {
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("accept: %w", err)
		}
		// The goroutine ends when the client disconnects or sends an invalid frame.
		go d.serve(c)
	}
}

// serve handles one connection. It reuses its buffers, because allocating a megabyte per request
// would measure the allocator.
func (d *dropServer) serve(c net.Conn) {
	defer func() { _ = c.Close() }()
	in := bufio.NewReaderSize(c, dropReadBuffer)
	var frame []byte
	var a dropResponse
	for {
		var err error
		if frame, err = readFrame(in, frame); err != nil {
			return
		}
		a.bytes, a.records = a.bytes[:0], nil
		if err = d.handle(&a, frame); err != nil {
			fmt.Fprintf(os.Stderr, "drop: %v\n", err)
			return
		}
		if err = a.write(c); err != nil {
			return
		}
	}
}

// dropResponse is a response frame: the encoded fields, followed by records that are not copied.
type dropResponse struct {
	bytes   []byte
	records net.Buffers
}

func (a *dropResponse) write(c net.Conn) error {
	if len(a.records) == 0 {
		_, err := c.Write(a.bytes)
		return err
	}
	all := append(net.Buffers{a.bytes}, a.records...)
	_, err := all.WriteTo(c)
	return err
}

func readFrame(in io.Reader, reuse []byte) ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(in, length[:]); err != nil {
		return nil, err
	}
	n := int(int32(binary.BigEndian.Uint32(length[:])))
	if n < 8 || n > dropFrameMax {
		return nil, fmt.Errorf("invalid frame size %d", n)
	}
	if cap(reuse) < n {
		reuse = make([]byte, n)
	}
	frame := reuse[:n]
	_, err := io.ReadFull(in, frame)
	return frame, err
}

// handle decodes one request and builds the response frame.
func (d *dropServer) handle(a *dropResponse, frame []byte) error {
	r := kbin.Reader{Src: frame}
	key, version, correlation := r.Int16(), r.Int16(), r.Int32()
	_ = r.NullableString() // client ID
	newest, known := dropVersions[key]
	if !known || version < 0 || (version > newest && key != 18) {
		return fmt.Errorf("key %d version %d is not served", key, version)
	}
	req := kmsg.RequestForKey(key)
	unsupported := version > newest
	req.SetVersion(min(version, newest))
	if !unsupported {
		if req.IsFlexible() {
			kmsg.SkipTags(&r)
		}
		if err := req.ReadFrom(r.Src); err != nil {
			return fmt.Errorf("decode key %d version %d: %w", key, version, err)
		}
	}
	resp, err := d.respond(a, req)
	if err != nil {
		return err
	}
	resp.SetVersion(req.GetVersion())
	if v, ok := resp.(*kmsg.ApiVersionsResponse); ok && unsupported {
		v.SetVersion(0)
		v.ErrorCode = 35
	}
	dst := append(a.bytes, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(correlation))
	if resp.IsFlexible() && key != 18 {
		dst = append(dst, 0)
	}
	dst = resp.AppendTo(dst)
	recordBytes := 0
	for _, p := range a.records {
		recordBytes += len(p)
	}
	if recordBytes > 0 { // The last four bytes are the length of the records.
		binary.BigEndian.PutUint32(dst[len(dst)-4:], uint32(recordBytes))
	}
	binary.BigEndian.PutUint32(dst, uint32(len(dst)+recordBytes-4))
	a.bytes = dst
	return nil
}

func (d *dropServer) respond(a *dropResponse, req kmsg.Request) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.FetchRequest:
		return d.canned.fetch(a, req)
	case *kmsg.ListOffsetsRequest:
		return listStart(req), nil
	case *kmsg.ApiVersionsRequest:
		return dropVersionsResponse(), nil
	case *kmsg.MetadataRequest:
		return d.metadata(req), nil
	case *kmsg.InitProducerIDRequest:
		resp := kmsg.NewPtrInitProducerIDResponse()
		resp.ProducerID, resp.ProducerEpoch = 1, 0
		return resp, nil
	case *kmsg.ProduceRequest:
		return produce(req)
	}
	return nil, fmt.Errorf("unsupported request %T", req)
}

func dropVersionsResponse() *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	for key, newest := range dropVersions {
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MaxVersion = key, newest
		resp.ApiKeys = append(resp.ApiKeys, k)
	}
	return resp
}

// metadata reports that every requested topic exists on this server, with the partition count in
// its name.
func (d *dropServer) metadata(req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	resp := kmsg.NewPtrMetadataResponse()
	broker := kmsg.NewMetadataResponseBroker()
	broker.NodeID, broker.Host, broker.Port = 1, d.host, d.port
	resp.Brokers = append(resp.Brokers, broker)
	resp.ControllerID = 1
	for _, rt := range req.Topics {
		t := kmsg.NewMetadataResponseTopic()
		t.Topic = rt.Topic
		for i := range partitionsOf(*rt.Topic) {
			p := kmsg.NewMetadataResponseTopicPartition()
			p.Partition, p.Leader, p.Replicas, p.ISR = i, 1, []int32{1}, []int32{1}
			t.Partitions = append(t.Partitions, p)
		}
		resp.Topics = append(resp.Topics, t)
	}
	return resp
}

// partitionsOf parses the partition count from a topic name. The default is 1.
func partitionsOf(topic string) int32 {
	_, number, _ := strings.Cut(topic, partitionsMark)
	n, err := strconv.ParseInt(number, 10, 32)
	if err != nil || n < 1 {
		return 1
	}
	return int32(n)
}

// produce verifies the checksum of every batch. It always responds with offset 0, which clients
// accept.
func produce(req *kmsg.ProduceRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrProduceResponse()
	for _, rt := range req.Topics {
		t := kmsg.NewProduceResponseTopic()
		t.Topic = rt.Topic
		for _, rp := range rt.Partitions {
			if err := checkBatch(rp.Records); err != nil {
				return nil, fmt.Errorf("topic %s: %w", rt.Topic, err)
			}
			p := kmsg.NewProduceResponseTopicPartition()
			p.Partition = rp.Partition
			t.Partitions = append(t.Partitions, p)
		}
		resp.Topics = append(resp.Topics, t)
	}
	return resp, nil
}

func checkBatch(raw []byte) error {
	if len(raw) < batchHeader {
		return fmt.Errorf("a batch of %d bytes is shorter than its header", len(raw))
	}
	sum := crc32.Checksum(raw[batchCRCFrom:], castagnoli)
	if want := binary.BigEndian.Uint32(raw[batchCRCAt:]); sum != want {
		return fmt.Errorf("computed checksum %08x, but the batch has %08x", sum, want)
	}
	return nil
}
