package drivers

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// logTail is how many bytes of its log are shown when a driver fails.
const logTail = 4 << 10

// process is a library whose clients run in a driver's process. doc.go has the protocol.
type process struct {
	name         string
	isIdempotent bool
	trust        func(caFile string) (configs []string)
	giveUp       func(afterMs int64) (configs []string)

	commands io.Writer     // a pipe, whose writes Go serializes
	ended    chan struct{} // closed after the last report
	lastID   atomic.Int64
	reports  sync.Map // the Report of each outstanding command, by ID
	readers  sync.Map // the func(Record) of each open consumer, by name
}

// start runs the driver. With -artifacts, go test keeps the library's log.
func (p *process) start(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	logs, logErr := os.Create(filepath.Join(t.ArtifactDir(), p.name+".log"))
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	cmd.Stderr = logs
	if err := errors.Join(logErr, inErr, outErr, cmd.Start(), logs.Close()); err != nil {
		t.Fatalf("start the driver of %s: %v", p.name, err)
	}
	p.commands, p.ended = in, make(chan struct{})
	// The driver's exit ends this goroutine, and the cleanup waits for it.
	go func() {
		defer close(p.ended)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if err := p.receive(strings.Split(lines.Text(), "\t")); err != nil {
				t.Errorf("the driver of %s has printed %q: %v", p.name, lines.Text(), err)
			}
		}
	}()
	t.Cleanup(func() {
		_ = in.Close() // Wait reports a driver that has failed.
		<-p.ended
		if err := cmd.Wait(); err != nil {
			text, _ := os.ReadFile(logs.Name()) // The test fails with or without it.
			t.Errorf("the driver of %s has failed: %v\n%s", p.name, err, text[max(0, len(text)-logTail):])
		}
	})
}

func (p *process) receive(fields []string) error {
	if len(fields) == 5 && fields[0] == "read" {
		r := Record{Value: fields[4]}
		_, err := fmt.Sscan(fields[2]+" "+fields[3], &r.Partition, &r.Offset)
		if read, isOpen := p.readers.Load(fields[1]); isOpen {
			read.(func(Record))(r)
		}
		return err
	}
	if len(fields) != 3 {
		return errors.New("this is no report")
	}
	report, isOutstanding := p.reports.LoadAndDelete(fields[1])
	if !isOutstanding {
		return errors.New("no such command is outstanding")
	}
	if fields[0] == "failed" {
		report.(Report)(-1, errors.New(fields[2]))
		return nil
	}
	offset, err := strconv.ParseInt(fields[2], 10, 64)
	report.(Report)(offset, err)
	return err
}

func (p *process) newID() string { return strconv.FormatInt(p.lastID.Add(1), 10) }

// Name implements Library.
func (p *process) Name() string { return p.name }

// IsIdempotent implements Library.
func (p *process) IsIdempotent() bool { return p.isIdempotent }

// Producer implements Library.
func (p *process) Producer(s Settings, mode Mode) (Producer, error) {
	fields := []string{"producer"}
	switch mode {
	case Default:
	case Idempotent:
		fields = append(fields, "enable.idempotence=true")
	case Transactional:
		fields = append(fields, "transactional.id="+s.ID)
	}
	if s.DeliveryTimeout > 0 {
		fields = append(fields, p.giveUp(s.DeliveryTimeout.Milliseconds())...)
	}
	c := remoteClient{p, p.newID()}
	return c, c.open(s, fields)
}

// Consumer implements Library.
func (p *process) Consumer(
	s Settings, topic string, partition int32, read func(Record),
) (stop func(), err error) {
	fields := []string{"consumer", topic, fmt.Sprint(partition), "isolation.level=read_committed"}
	if partition == AllPartitions {
		fields = append(fields, "group.id="+s.ID, "auto.offset.reset=earliest")
	}
	c := remoteClient{p, p.newID()}
	p.readers.Store(c.name, read)
	return c.Close, c.open(s, fields)
}

type remoteClient struct {
	driver *process
	name   string
}

func (c remoteClient) command(report Report, fields ...string) {
	id := c.driver.newID()
	c.driver.reports.Store(id, report)
	_, err := fmt.Fprintf(c.driver.commands, "%s\t%s\t%s\n", id, c.name, strings.Join(fields, "\t"))
	if err != nil {
		report(-1, err)
	}
}

func (c remoteClient) open(s Settings, fields []string) error {
	fields = append(fields, "bootstrap.servers="+strings.Join(s.Addrs, ","), "client.id="+s.ID)
	if s.CAFile != "" {
		fields = append(append(fields, "security.protocol=SSL"), c.driver.trust(s.CAFile)...)
	}
	result := make(chan error, 1)
	c.command(func(_ int64, err error) { result <- err }, fields...)
	select {
	case err := <-result:
		return err
	case <-c.driver.ended:
		return fmt.Errorf("the driver of %s has exited", c.driver.name)
	}
}

// Send implements Producer.
func (c remoteClient) Send(r *kgo.Record, report Report) {
	fields := []string{"send", r.Topic, fmt.Sprint(r.Partition), string(r.Value)}
	for _, h := range r.Headers {
		fields = append(fields, h.Key+"="+string(h.Value))
	}
	c.command(report, fields...)
}

// Transact implements Producer.
func (c remoteClient) Transact(step Step, report Report) { c.command(report, string(step)) }

// Close implements Producer.
func (c remoteClient) Close() {
	c.driver.readers.Delete(c.name)
	c.command(func(int64, error) {}, "close")
}
